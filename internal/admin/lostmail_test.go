package admin

import (
	"context"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
)

// TestRestoreLost: a move leaves a deleted copy behind, but loses nothing. Of lost mail, one copy returns.
func TestRestoreLost(t *testing.T) {
	s := newMailWorker(t, 1)
	restorer := &Service{Store: s.Store, ParseKeys: func(string, mailstore.Mail) (MailQuery, error) {
		return func(context.Context, mailstore.Info) (imap.UIDSet, error) { return imap.UIDSetNum(1), nil }, nil
	}}
	restore := func(want int) {
		t.Helper()
		count, failures := countAndFailures(t, restorer, MailWork{Do: MailRestore, Keys: "ALL", Lost: true})
		if count != want || failures != "" {
			t.Errorf("%d messages are restored, want %d; failures %q", count, want, failures)
		}
	}
	s.deliver(t, "one")
	countAndFailures(t, s, MailWork{Do: MailCopy, Keys: "ALL", To: "Archive", Create: true})
	countAndFailures(t, s, MailWork{Do: MailExpunge, Keys: "ALL", Mailbox: "INBOX"})
	restore(0)

	countAndFailures(t, s, MailWork{Do: MailExpunge, Keys: "ALL", Mailbox: "Archive"})
	restore(1)
	restore(0)
	inArchive, _ := countAndFailures(t, s, MailWork{Do: MailExpunge, Keys: "ALL", Mailbox: "Archive", DryRun: true})
	if inArchive != 1 {
		t.Error("the message has not returned to its last mailbox")
	}
}
