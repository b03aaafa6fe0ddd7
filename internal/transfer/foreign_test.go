package transfer

import (
	"path/filepath"
	"strings"
	"testing"
)

const ole = "\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\x00\x00"

// TestForeignMail: if a format cannot be read, the error names the format and the way out.
func TestForeignMail(t *testing.T) {
	const message = "2 M1e C5e130000\n\x01\x02N          000000000000000d\nSubject: x\n\n\n\x01\x03\n"
	for _, c := range []struct {
		path, content string
		source        string // below the directory
		want          string
	}{
		{"mail.MSG", ole, "mail.MSG", "msgconvert"},
		{"mail.olm", "PK\x03\x04", "mail.olm", "Finder"},
		{"Inbox.dbx", "\xcf\xad\x12\xfe", "", "undbx"},
		{"old/inbox", "*mbx*\r\n12345678", "", "mailutil"},
		{"mailboxes/INBOX/dbox-Mails/u.1", message, "", "dbox"},
		{"mailboxes/INBOX/dbox-Mails/u.1", message, "mailboxes/INBOX/dbox-Mails", "--from"},
		{"mailboxes/INBOX/dbox-Mails/u.1", message, "mailboxes/INBOX/dbox-Mails/u.1", "--from"},
		{"storage/dovecot.map.index", "x", "", "dbox"},
		{"contacts.vcf", "begin:vcard\r\n", "contacts.vcf", "contacts, not mail"},
	} {
		folder := t.TempDir()
		writeFiles(t, folder, map[string]string{c.path: c.content})
		if _, err := Open(t.Context(), filepath.Join(folder, c.source), Options{}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.path, err, c.want)
		}
	}
}

// TestFilesBesideMail: contacts, calendars, pictures and documents beside mail are no missing mail.
func TestFilesBesideMail(t *testing.T) {
	messages, report, warnings := imported(t, map[string]string{
		"Inbox.mbox": mboxLine1 + emlText + "1\n\n", "Contacts.contacts": "BEGIN:VCARD\nFN:Ann\nEND:VCARD\n", "Calendar/calendar": "\xef\xbb\xbfBEGIN:VCALENDAR\r\n",
		"photo": "\x89PNG\x0d\x0a\x1a\x0a\x00\x00", "letter.doc": ole, "bill.pdf": "%PDF-1.7\n",
	}, Options{})
	if len(messages) != 1 || len(warnings) > 0 || !report.Complete() {
		t.Errorf("%q %q %+v", messages, warnings, report)
	}
}
