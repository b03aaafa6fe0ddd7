package memory

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// EntriesOf implements mailstore.Entries.
func (s *Store) EntriesOf(ctx context.Context, kind string, account mailbox.AccountID) ([]mailstore.Entry, error) {
	list, err := s.entriesOfKind(ctx, kind)
	return slices.DeleteFunc(list, func(e mailstore.Entry) bool { return e.Account != account }), err
}

// EntryValue implements mailstore.EntryReader.
func (s *Store) EntryValue(ctx context.Context, kind string, account mailbox.AccountID, key string) (value []byte, err error) {
	err = s.read(ctx, "EntryValue", func(w *World) error {
		value = bytes.Clone(w.entries[entryID{kind, account, key}])
		return nil
	})
	return result(value, err)
}

// EachEntry implements mailstore.Entries.
func (s *Store) EachEntry(ctx context.Context, kind string) iter.Seq2[mailstore.Entry, error] {
	return func(yield func(mailstore.Entry, error) bool) {
		list, err := s.entriesOfKind(ctx, kind)
		if err != nil {
			yield(mailstore.Entry{}, err)
		}
		for _, e := range list {
			if !yield(e, nil) {
				return
			}
		}
	}
}

// entriesOfKind returns copies of entries, sorted by account and key.
func (s *Store) entriesOfKind(ctx context.Context, kind string) (list []mailstore.Entry, err error) {
	err = s.read(ctx, "Entries", func(w *World) error {
		for id, value := range w.entries {
			if id.kind == kind {
				list = append(list, mailstore.Entry{Kind: kind, Account: id.account, Key: id.key, Value: bytes.Clone(value)})
			}
		}
		return nil
	})
	slices.SortFunc(list, func(a, b mailstore.Entry) int {
		return cmp.Or(bytes.Compare(a.Account[:], b.Account[:]), cmp.Compare(a.Key, b.Key))
	})
	return result(list, err)
}

// ChangeEntry implements mailstore.Entries.
func (s *Store) ChangeEntry(ctx context.Context, kind string, account mailbox.AccountID, key string, change mailstore.EntryChange) error {
	return s.write(ctx, "ChangeEntry", func(t *tx) error {
		id := entryID{kind, account, key}
		value, events, err := change(bytes.Clone(t.w.entries[id]))
		if err != nil {
			return err
		}
		if len(value) == 0 {
			delete(t.w.entries, id)
		} else {
			t.w.entries[id] = bytes.Clone(value)
		}
		t.events = append(t.events, events...)
		return nil
	})
}

// An entryID identifies a mailstore.Entry.
type entryID struct {
	kind    string
	account mailbox.AccountID
	key     string
}
