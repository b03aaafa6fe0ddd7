package mailstore

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// An Interest chooses mailboxes of an account.
type Interest struct {
	Names []string // as clients write them; the mailboxes need not exist yet
	All   bool     // all mailboxes, including those that are created later
	// With All, INBOX counts as named, so the store publishes its changes as if a client had it open.
	// UnnamedInbox prevents this, for a subscriber that will ignore INBOX.
	UnnamedInbox bool
}

// An AccountWatcher is a Passer that finds changes in mailboxes that no session has selected.
type AccountWatcher interface {
	// WatchAccount calls changed with the name of each chosen mailbox that may have changed,
	// appeared or vanished. An empty name stands for all of them. Each existing mailbox is reported
	// once soon after the start, so the caller misses no change.
	//
	// Any goroutine may call changed, which must not block. A call may still be running when stop
	// returns. WatchAccount does not wait, and fails only if nobody is logged in to the account.
	WatchAccount(ctx context.Context, account mailbox.AccountID, in Interest, changed func(name string)) (stop func(), err error)
}
