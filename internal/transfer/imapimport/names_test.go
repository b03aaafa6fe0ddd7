package imapimport

import (
	"testing"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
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
