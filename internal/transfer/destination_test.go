package transfer

import (
	"context"
	"iter"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

func TestFilesAfterImportFromServer(t *testing.T) {
	const copied, other = "Subject: a\r\n\r\n", "Subject: other\r\n\r\n"
	for _, c := range []struct {
		name, folder, uidList, into string
		inSent                      string
		want                        string // the mailbox that gets the new message
	}{
		{name: "usual name", folder: "Gesendet", inSent: copied, want: "Sent"},
		{name: "same UIDVALIDITY", folder: "Verstuurd", uidList: "3 V7 N1\n", inSent: copied, want: "Sent"},
		{name: "other mail", folder: "Gesendet", uidList: "3 V7 N1\n", inSent: other, want: "Gesendet"},
		{name: "a copy in an ordinary folder", folder: "Work", inSent: copied, want: "Work"},
		{name: "into", folder: "Gesendet", uidList: "3 V7 N1\n", into: "Old", inSent: copied, want: "Old/Gesendet"},
	} {
		s, journals := newStoreWithSent(t, c.inSent), t.TempDir()
		files := map[string]string{"." + c.folder + "/cur/1.a:2,": "Subject: a\n\n", "." + c.folder + "/cur/2.b:2,": "Subject: b\n\n"}
		if c.uidList != "" {
			files["."+c.folder+"/"+uidListFile] = c.uidList
		}
		source := openFiles(t, files, Options{Into: c.into})
		for range 2 {
			importWith(t, s, source, journals, false, Watcher{})
			if got := s.named(c.want).bodies(); !slices.Equal(got, []string{copied, "Subject: b\r\n\r\n"}) {
				t.Errorf("%s: %s has %q", c.name, c.want, got)
			}
		}
	}
}

// TestChoiceOfDestination: the folder Gesendet has the messages a and b, and the mailbox Sent has a.
func TestChoiceOfDestination(t *testing.T) {
	const a, b = "Subject: a\r\n\r\n", "Subject: b\r\n\r\n"
	for name, c := range map[string]struct {
		own       []string // the messages of a mailbox Gesendet; nil: there is none
		otherList string   // the list of UIDs of a further folder
		want      string   // the mailbox that gets b
	}{
		"an empty namesake":           {own: []string{}, want: "Sent"},
		"a namesake with the mail":    {own: []string{a}, want: "Gesendet"},
		"Sent is from another folder": {otherList: "3 V7 N1\n", want: "Gesendet"},
		"an unrelated folder":         {otherList: "3 V8 N1\n", want: "Sent"},
	} {
		s := newStoreWithSent(t, a)
		if c.own != nil {
			own := s.mustCreate("Gesendet")
			for _, body := range c.own {
				own.add(1, body, someDay)
			}
		}
		files := map[string]string{".Gesendet/cur/1.a:2,": a, ".Gesendet/cur/2.b:2,": b}
		if c.otherList != "" {
			files[".Other/cur/3.c:2,"], files[".Other/"+uidListFile] = "Subject: c\n\n", c.otherList
		}
		importWith(t, s, openFiles(t, files, Options{}), t.TempDir(), false, Watcher{})
		for _, box := range s.boxes {
			if slices.Contains(box.bodies(), b) != (box.Name == c.want) {
				t.Errorf("%s: %s has %q", name, box.Name, box.bodies())
			}
		}
	}
}

func newStoreWithSent(t *testing.T, body string) *memStore {
	s := newMemStore(t, "Sent")
	sent := s.named("Sent")
	sent.SpecialUse = []imap.MailboxAttr{imap.MailboxAttrSent}
	sent.UIDValidity = 7
	sent.add(1, body, someDay)
	return s
}

// TestEmptiedDestinationIsRemembered: mail that its user has deleted does not return in a new mailbox.
func TestEmptiedDestinationIsRemembered(t *testing.T) {
	const a = "Subject: a\r\n\r\n"
	s, journals := newStoreWithSent(t, a), t.TempDir()
	source := openFiles(t, map[string]string{".Gesendet/cur/1.a:2,": a, ".Gesendet/cur/2.b:2,": "Subject: b\n\n"}, Options{})
	importWith(t, s, source, journals, false, Watcher{})
	s.named("Sent").messages = nil
	if got := importWith(t, s, source, journals, false, Watcher{}); got.Messages != 0 || len(s.boxes) != 2 {
		t.Errorf("got %+v and %d mailboxes", got, len(s.boxes))
	}
}

// An unreadableStore cannot read the messages of the mailbox Sent.
type unreadableStore struct{ *memStore }

func (s unreadableStore) Rows(ctx context.Context, id mailbox.ID, from imap.UID) iter.Seq2[Row, error] {
	if id != s.named("Sent").ID {
		return s.memStore.Rows(ctx, id, from)
	}
	return func(yield func(Row, error) bool) { yield(Row{}, &mailbox.Error{Kind: mailbox.Unavailable, Op: "rows"}) }
}

// TestUnreadableDestination: a new mailbox might double the mail of the one that cannot be read.
func TestUnreadableDestination(t *testing.T) {
	const a = "Subject: a\r\n\r\n"
	s := newStoreWithSent(t, a)
	source := openFiles(t, map[string]string{".Gesendet/cur/1.a:2,": a}, Options{})
	j, err := OpenJournal(t.TempDir(), s.account, source.Path, false)
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	if got, err := Import(t.Context(), unreadableStore{s}, source, j, Watcher{}); err == nil || len(s.boxes) != 2 {
		t.Errorf("got %+v, %v, and %d mailboxes", got, err, len(s.boxes))
	}
}

// TestFindMailbox: the exact name comes first, and a mere parent of mailboxes takes no mail.
func TestFindMailbox(t *testing.T) {
	const composed, decomposed = "\u00e4", "a\u0308"
	exact := mailstore.Info{ID: mailbox.NewID(), Name: composed}
	earlier := mailstore.Info{ID: mailbox.NewID(), Name: decomposed}
	for name, c := range map[string]struct {
		boxes []mailstore.Info
		want  mailbox.ID
	}{
		"both":           {[]mailstore.Info{earlier, exact}, exact.ID},
		"not normalised": {[]mailstore.Info{{Name: composed}, earlier}, earlier.ID},
		"only parents":   {[]mailstore.Info{{Name: decomposed}, {Name: composed}}, mailbox.ID{}},
	} {
		if got, found := findMailbox(c.boxes, composed); got.ID != c.want || found == c.want.IsZero() {
			t.Errorf("%s: got %+q, %t", name, got.Name, found)
		}
	}
}

// TestRenamedMailboxGetsNoMail: clients delete a mailbox by moving it into the trash.
func TestRenamedMailboxGetsNoMail(t *testing.T) {
	s := newMemStore(t, "Trash/Work")
	renamed := s.named("Trash/Work")
	renamed.UIDValidity = 7
	renamed.add(1, "Subject: a\r\n\r\n", someDay)
	files := map[string]string{".Work/cur/1.a:2,": "Subject: a\n\n", ".Work/cur/2.b:2,": "Subject: b\n\n", ".Work/" + uidListFile: "3 V7 N1\n"}
	importWith(t, s, openFiles(t, files, Options{}), t.TempDir(), false, Watcher{})
	if got := renamed.bodies(); len(got) != 1 {
		t.Errorf("Trash/Work has %q", got)
	}
}

func TestAgainImportsOnlyMissingMessages(t *testing.T) {
	const a, b = mboxLine1 + emlText + "a\n\nx\n\n", mboxLine1 + emlText + "b\n\nx\n\n"
	for _, files := range []map[string]string{
		{"cur/1:2,": emlText + "a\n\n", "cur/2:2,": emlText + "b\n\n", "cur/3:2,": emlText + "b\n\n"},
		{"1.eml": emlText + "a\n\n", "2.eml": emlText + "b\n\n", "3.eml": emlText + "b\n\n"},
		{"INBOX": a + b + b},
	} {
		s, journals := newMemStore(t), t.TempDir()
		source := openFiles(t, files, Options{})
		importWith(t, s, source, journals, false, Watcher{})
		inbox := s.named("INBOX")
		want := inbox.bodies()
		inbox.messages = inbox.messages[:2]
		got := importWith(t, s, source, journals, true, Watcher{})
		if got != (Result{Folders: 1, Messages: 1, Known: 2}) || !slices.Equal(inbox.bodies(), want) {
			t.Errorf("%s: got %+v and %q", source.Kind, got, inbox.bodies())
		}
	}
}
