package courier

import (
	"context"
	"testing"
	"testing/synctest"
)

// request returns a Holder that has the locks, or waits for them.
func request(ctx context.Context, l *Locks, account string, mailboxes ...string) *Holder {
	h := l.NewHolder(account)
	go func() { _ = h.Lock(ctx, mailboxes) }()
	synctest.Wait()
	return h
}

func TestConflicts(t *testing.T) {
	for name, test := range map[string]struct {
		account   string
		mailboxes []string
		waits     bool
	}{
		"same mailbox":           {"ada", []string{"INBOX.Work"}, true},
		"another spelling":       {"ada", []string{"inbox.Work"}, true},
		"a capital in the login": {"Ada", []string{"INBOX.Work"}, true},
		"one of several":         {"ada", []string{"INBOX", "INBOX.Work"}, true},
		"another mailbox":        {"ada", []string{"INBOX"}, false},
		"another account":        {"bob", []string{"INBOX.Work"}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var l Locks
			first := request(t.Context(), &l, "ada", "INBOX.Work")
			second := request(t.Context(), &l, test.account, test.mailboxes...)
			if second.Waits() != test.waits {
				t.Errorf("%s: waits: %t", name, second.Waits())
			}
			first.Unlock()
			if second.Waits() {
				t.Errorf("%s: waits for a free lock", name)
			}
			second.Unlock()
			if len(l.queues) > 0 {
				t.Errorf("%s: queues are left: %v", name, l.queues)
			}
		})
	}
}

func TestOrderOfWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Locks
		ctx, cancel := context.WithCancel(t.Context())
		owner := request(t.Context(), &l, "ada", "INBOX")
		request(ctx, &l, "ada", "INBOX", "INBOX.Work")
		older := request(t.Context(), &l, "ada", "INBOX")
		newer := request(t.Context(), &l, "ada", "INBOX")
		if request(t.Context(), &l, "ada", "INBOX.Work").Waits() {
			t.Error("a waiting Holder blocks its other mailbox")
		}
		cancel()
		synctest.Wait()
		if !older.Waits() {
			t.Error("a canceled wait has released the owner's lock")
		}
		owner.Unlock()
		if older.Waits() || !newer.Waits() {
			t.Errorf("the older one waits: %t, the newer one: %t", older.Waits(), newer.Waits())
		}
	})
}
