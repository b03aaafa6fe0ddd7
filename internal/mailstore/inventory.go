package mailstore

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// An Inventory describes all accounts with a few queries, for commands that list all users. The results
// may lack accounts, such as one that moves between shards, so ask for a missing one alone.
type Inventory interface {
	// UserCount returns the number of users.
	UserCount(ctx context.Context) (int64, error)

	// SearchUsers returns the first users of a search. The database may look at all names, but the
	// memory depends only on the search's limit.
	SearchUsers(ctx context.Context, search UserSearch) (UserMatches, error)

	// FirstName returns the first name or alias, byte by byte, with this beginning and this end, or "".
	// The database looks only at names with this beginning.
	FirstName(ctx context.Context, prefix, suffix string) (string, error)

	// QuotaList returns the results of Quota, with Kept.
	QuotaList(ctx context.Context) (map[mailbox.AccountID]mailbox.Quota, error)

	// MailboxList returns the mailboxes of each account, sorted by name.
	MailboxList(ctx context.Context) (map[mailbox.AccountID][]MailboxSummary, error)
}

// A MailboxSummary is a mailbox in an Inventory.
type MailboxSummary struct {
	ID       mailbox.ID
	Name     string
	Messages int
	NoIndex  bool // the store has no search index of it
}
