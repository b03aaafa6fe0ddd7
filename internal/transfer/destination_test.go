package transfer

import (
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"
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
		s, journals := newMemStore(t, "Sent"), t.TempDir()
		sent := s.named("Sent")
		sent.SpecialUse = []imap.MailboxAttr{imap.MailboxAttrSent}
		sent.UIDValidity = 7
		sent.add(1, c.inSent, someDay)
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
