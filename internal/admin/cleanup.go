package admin

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Erase removes what is left of purged messages and deleted accounts, and returns a line for each place
// where they remain. It may read the whole store.
type Erase struct {
	// IfPending does nothing unless a purge has deleted messages since the last complete Erase.
	IfPending bool `json:"if_pending,omitempty"`
}

func (o Erase) do(ctx context.Context, s *Service) ([]string, error) {
	if o.IfPending && !erasurePending(ctx, s.Store) {
		return nil, nil
	}
	remains, err := s.Store.Erase(ctx)
	if err == nil {
		setErasurePending(ctx, s.Store, "")
	}
	return remains, err
}

// erasureKind is the kind of the mailstore.Entry that exists from a purge to the end of its erasure.
const erasureKind = "erasure"

// erasureAccount returns the account of this entry, which concerns all users.
func erasureAccount() mailbox.AccountID { return mailbox.AccountID{1} }

// erasurePending reports whether an erasure is pending, or whether that is not known.
func erasurePending(ctx context.Context, store mailstore.Entries) bool {
	list, err := store.EntriesOf(ctx, erasureKind, erasureAccount())
	return err != nil || len(list) > 0
}

// setErasurePending sets the entry; an empty value deletes it. It ignores errors, because a purge
// must work on a full disk.
func setErasurePending(ctx context.Context, store mailstore.Entries, value string) {
	_ = setEntry(ctx, store, erasureKind, erasureAccount(), "", value)
}

// ResumeCleanup confirms that no other copy of the database uses the store's large messages. The error
// is of kind InUse if one is seen to do so.
type ResumeCleanup struct{}

func (ResumeCleanup) do(ctx context.Context, s *Service) (None, error) {
	return None{}, s.Store.ResumeCleanup(ctx)
}

// setEntry sets the value of an entry. An empty one deletes it.
func setEntry(ctx context.Context, entries mailstore.Entries, kind string, account mailbox.AccountID, key, value string) error {
	return entries.ChangeEntry(ctx, kind, account, key, func([]byte) ([]byte, []mailbox.Event, error) {
		return []byte(value), nil, nil
	})
}
