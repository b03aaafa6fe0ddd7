package sharded

import (
	"context"
	"iter"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
)

// All entries are in the first shard, which is open from the start: their accounts may be in none.

// EntriesOf implements mailstore.Entries.
func (s *Store) EntriesOf(ctx context.Context, kind string, account mailbox.AccountID) ([]mailstore.Entry, error) {
	return s.shards[0].store.Load().EntriesOf(ctx, kind, account)
}

// EachEntry implements mailstore.Entries.
func (s *Store) EachEntry(ctx context.Context, kind string) iter.Seq2[mailstore.Entry, error] {
	return s.shards[0].store.Load().EachEntry(ctx, kind)
}

// ChangeEntry implements mailstore.Entries.
func (s *Store) ChangeEntry(ctx context.Context, kind string, account mailbox.AccountID, key string, change mailstore.EntryChange) error {
	return s.shards[0].store.Load().ChangeEntry(ctx, kind, account, key, change)
}
