package lmtp

import (
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
)

// TestDetailForOwnMail: senders reach neither Sent, Drafts nor Trash, but the administrator does.
func TestDetailForOwnMail(t *testing.T) {
	for _, c := range []struct {
		name string
		use  imap.MailboxAttr
		want string
	}{
		{"Gesendet", imap.MailboxAttrSent, "INBOX"},
		{"Brouillons", imap.MailboxAttrDrafts, "INBOX"},
		{"Bin", imap.MailboxAttrTrash, "INBOX"},
		{"Sent", "", "INBOX"},
		{"Junk", imap.MailboxAttrJunk, "Junk"},
		{"Sentinel", "", "Sentinel"},
	} {
		s := newTestServer(t, nil)
		s.store.box("alice", c.name)
		if c.use != "" {
			s.store.boxes[len(s.store.boxes)-1].SpecialUse = []imap.MailboxAttr{c.use}
		}
		for _, detail := range []string{c.name, strings.ToLower(c.name)} {
			send(t, s.client(t), "", testMail, "alice+"+detail+"@example.org")
		}
		if n := len(s.store.delivered("alice", c.want)); n != 2 {
			t.Errorf("+%s by LMTP: %d messages in %s", c.name, n, c.want)
		}
		before := len(s.store.delivered("alice", c.name))
		err := s.Deliver(t.Context(), "alice+"+c.name+"@example.org", "", strings.NewReader(testMail))
		if err != nil || len(s.store.delivered("alice", c.name)) != before+1 {
			t.Errorf("+%s by Deliver: %v, or in another mailbox", c.name, err)
		}
	}
}
