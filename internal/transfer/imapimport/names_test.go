package imapimport

import (
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

func TestNamespaceWithEmptyPrefix(t *testing.T) {
	empty, inbox := []imapclient.Prefix{{Delimiter: "."}}, []imapclient.Prefix{{Name: "INBOX.", Delimiter: "."}}
	for _, c := range []struct {
		spaces   imapclient.Namespaces
		name     string
		personal bool
	}{
		{imapclient.Namespaces{Personal: inbox, Shared: empty}, "news", false},
		{imapclient.Namespaces{Personal: inbox, Shared: empty}, "INBOX.Sent", true},
		{imapclient.Namespaces{Personal: inbox, Shared: empty}, "INBOX", true},
		{imapclient.Namespaces{Personal: inbox}, "news", true},
		{imapclient.Namespaces{Personal: empty, Shared: empty}, "news", true},
	} {
		if _, personal := home(c.spaces, c.name); personal != c.personal {
			t.Errorf("%s in %+v: got personal = %t", c.name, c.spaces, personal)
		}
	}
}

func TestSubfolderDoesNotDisplaceInbox(t *testing.T) {
	folders := []folder{{name: "INBOX.Inbox", levels: []string{"Inbox"}}, {name: "INBOX", levels: []string{"INBOX"}}}
	if got := targetsOf(folders, nil, map[string]bool{}); got[1].name != "INBOX" || got[0].name == "INBOX" {
		t.Errorf("got %+v, want INBOX for the second folder", got)
	}
}

func TestTargetsAfterImportOfFiles(t *testing.T) {
	box := func(name string, messages, validity uint32) mailstore.Info {
		info := mailstore.Info{ID: mailbox.NewID(), Name: name, UIDValidity: validity, Counts: mailbox.Counts{Messages: messages}}
		if name == "Sent" {
			info.SpecialUse = []imap.MailboxAttr{imap.MailboxAttrSent}
		}
		return info
	}
	german := folder{
		name: "Gesendet", levels: []string{"Gesendet"},
		attrs: []imap.MailboxAttr{imap.MailboxAttrSent}, status: &imapclient.StatusData{UIDValidity: 7},
	}
	one := []folder{german}
	both := []folder{german, {name: "Sent", levels: []string{"Sent"}}}
	for _, c := range []struct {
		name    string
		folders []folder
		boxes   []mailstore.Info
		want    []string
	}{
		{"first import", one, []mailstore.Info{box("Sent", 0, 1)}, []string{"Sent"}},
		{"filled from files", one, []mailstore.Info{box("Sent", 0, 1), box("Gesendet", 3, 7)}, []string{"Gesendet"}},
		{"mail sent since", one, []mailstore.Info{box("Sent", 1, 1), box("Gesendet", 3, 2)}, []string{"Gesendet"}},
		{"empty namesake", one, []mailstore.Info{box("Sent", 0, 1), box("Gesendet", 0, 2)}, []string{"Sent"}},
		{"lost state", one, []mailstore.Info{box("Sent", 4, 7), box("Gesendet", 3, 7)}, []string{"Sent"}},
		{"both filled", both, []mailstore.Info{box("Sent", 2, 1), box("Gesendet", 3, 7)}, []string{"Gesendet", "Sent"}},
		{"only the other filled", both, []mailstore.Info{box("Sent", 2, 1), box("Gesendet", 0, 7)}, []string{"Gesendet", "Sent"}},
	} {
		var got []string
		for _, at := range targetsOf(c.folders, c.boxes, map[string]bool{}) {
			got = append(got, at.name)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
