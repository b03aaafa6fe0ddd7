package mailstore

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// Programs written for released versions use these names.

// Sessions is the released form of Logins.
//
// Deprecated: Use Logins.
type Sessions interface {
	EndSession(account mailbox.AccountID)
}

// A Lister lists the names of mailboxes.
//
// Deprecated: Use Remote.Names or Mailboxes.List.
type Lister interface {
	Names(ctx context.Context, account mailbox.AccountID) ([]Info, error)
}

// Names returns the mailbox names of an account.
//
// Deprecated: Use Remote.Names or Mailboxes.List.
func Names(ctx context.Context, s Mailboxes, account mailbox.AccountID) ([]Info, error) {
	return s.List(ctx, account)
}

// TraitsOf returns the traits of an account.
//
// Deprecated: Use Store.Traits.
func TraitsOf(s Store, account mailbox.AccountID) Traits { return s.Traits(account) }

// GroupSources returns the sources of a store.
//
// Deprecated: Use Store.GroupSources.
func GroupSources(s Store) []GroupSource { return s.GroupSources() }

// WriteUsers writes many users.
//
// Deprecated: Use Store.WriteUsers.
func WriteUsers(ctx context.Context, s Store, list []mailbox.UserWrite, boxes []NewMailbox) error {
	return s.WriteUsers(ctx, list, boxes)
}

// A QuotaRootLister lists the quota roots of accounts on other servers, which have names of their own.
// The IMAP server passes commands about quotas on to these servers instead (Passer).
type QuotaRootLister interface {
	// QuotaRootsOf returns the roots of a mailbox with their limits and usage. The result foreign
	// reports whether the account is on another server. If foreign is false, the caller uses Quotas
	// and SharedQuotas instead.
	QuotaRootsOf(ctx context.Context, account mailbox.AccountID, box string) (roots []mailbox.SharedQuota, foreign bool, err error)
}
