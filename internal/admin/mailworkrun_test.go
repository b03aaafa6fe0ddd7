package admin

import (
	"context"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// countAndFailures does a work, and returns the number of messages and the reported errors.
func countAndFailures(t *testing.T, s *Service, w MailWork) (count int, failures string) {
	t.Helper()
	err := s.WorkOnMail(t.Context(), w, func(r MailReport) {
		count += r.Count
		failures += r.Error
	})
	if err != nil {
		t.Fatal(err)
	}
	return count, failures
}

// TestMailboxDeletedMeanwhile: a missing destination is a failure, and a missing source is none.
func TestMailboxDeletedMeanwhile(t *testing.T) {
	for _, do := range []string{MailMove, MailCopy} {
		for deleted, want := range map[string]bool{"From": false, "To": true} {
			s := newMailWorker(t, 1)
			s.deliver(t, "one")
			countAndFailures(t, s, MailWork{Do: MailMove, Keys: "ALL", To: "From", Create: true})
			countAndFailures(t, s, MailWork{Do: MailCopy, Keys: "ALL", To: "To", Create: true})
			s.ParseKeys = func(string, mailstore.Mail) (MailQuery, error) {
				return func(ctx context.Context, box mailstore.Info) (imap.UIDSet, error) {
					return imap.UIDSetNum(1), s.Store.Delete(ctx, box.Account, deleted)
				}, nil
			}
			count, failures := countAndFailures(t, s, MailWork{Do: do, Keys: "ALL", Mailbox: "From", To: "To"})
			if count != 0 || strings.Contains(failures, "To was deleted") != want || (failures != "") != want {
				t.Errorf("%s, %s is deleted: %d messages, failures %q", do, deleted, count, failures)
			}
		}
	}
}

// TestRestoreKeepsItsDestination deletes the destination between two mailboxes. A new one would lack the first mail.
func TestRestoreKeepsItsDestination(t *testing.T) {
	s := newMailWorker(t, 1)
	s.deliver(t, "one")
	countAndFailures(t, s, MailWork{Do: MailCopy, Keys: "ALL", To: "Second", Create: true})
	countAndFailures(t, s, MailWork{Do: MailExpunge, Keys: "ALL"})
	s.ParseKeys = func(string, mailstore.Mail) (MailQuery, error) {
		return func(ctx context.Context, box mailstore.Info) (imap.UIDSet, error) {
			_ = s.Store.Delete(ctx, box.Account, "To") // it is missing before the first mailbox
			return imap.UIDSetNum(1), nil
		}, nil
	}
	count, failures := countAndFailures(t, s, MailWork{Do: MailRestore, Keys: "ALL", To: "To"})
	if count != 1 || !strings.Contains(failures, "To was deleted") {
		t.Errorf("%d messages, failures %q", count, failures)
	}
}

// TestMailWorkSparesMigration: no work changes the copy that a migration makes. Mail that is being
// migrated out of the store is the original, and does change.
func TestMailWorkSparesMigration(t *testing.T) {
	for _, w := range []MailWork{
		{Do: MailExpunge, Withdraw: true},
		{Do: MailExpunge, Gentle: true},
		{Do: MailFlag, Add: []string{"Seen"}},
		{Do: MailMove, To: "Junk", Create: true},
		{Do: MailCopy, To: "Junk", Create: true},
	} {
		s := newMailWorker(t, 2)
		s.deliver(t, "one")
		s.Names, _ = auth.NewNormalizer(auth.NameOptions{})
		s.RecordEffect = func(_ context.Context, name string) (migrationplan.Effect, error) {
			if name == "user0" {
				return migrationplan.Effect{Unfinished: true, Backend: "old"}, nil
			}
			return migrationplan.Effect{Unfinished: true}, nil
		}
		w.Keys = "ALL"
		count, failures := countAndFailures(t, s, w)
		if count != 1 || strings.Contains(failures, "migration of user0") == w.Gentle {
			t.Errorf("%s: %d messages changed, failures %q", w.command(), count, failures)
		}
		if left, _ := countAndFailures(t, s, MailWork{Do: MailSearch, User: "user0", Keys: "UNSEEN"}); left != 1 {
			t.Errorf("%s: the copy has %d unread messages", w.command(), left)
		}
	}
}

// A stoppingStore calls stop before it expunges, and returns its error.
type stoppingStore struct {
	mailstore.Store
	stop func() error
}

func (s stoppingStore) Expunge(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error) {
	if err := s.stop(); err != nil {
		return nil, err
	}
	return s.Store.Expunge(ctx, box, uids)
}

// TestWithdrawInterrupted: a hangup leaves no flags on live mail. After a crash, the repetition deletes
// the flagged mail although it no longer matches.
func TestWithdrawInterrupted(t *testing.T) {
	w := MailWork{Do: MailExpunge, Withdraw: true, Keys: "UNDELETED SUBJECT phishing"}
	for _, crash := range []bool{false, true} {
		s := newMailWorker(t, 1)
		s.deliver(t, "letter", "phishing")
		countAndFailures(t, s, MailWork{Do: MailFlag, Add: []string{"Deleted"}, Keys: "SUBJECT letter"})
		ctx, hangUp := context.WithCancel(t.Context())
		store := s.Store
		s.Store = stoppingStore{store, func() error {
			hangUp()
			if crash {
				return ctx.Err()
			}
			return nil
		}}
		if err := s.WorkOnMail(ctx, w, func(MailReport) {}); err == nil {
			t.Error("no error")
		}
		hangUp()
		s.Store = store
		if crash {
			countAndFailures(t, s, w)
		}
		for keys, want := range map[string]int{"SUBJECT phishing": 0, "SUBJECT letter": 1} {
			if got, _ := countAndFailures(t, s, MailWork{Do: MailSearch, Keys: keys}); got != want {
				t.Errorf("crash %v: %d messages with %s, want %d", crash, got, keys, want)
			}
		}
	}
}
