package mailstore

import (
	"context"
	"iter"

	"github.com/starling-mail/starling/mailbox"
)

// An Entry is a small value that all nodes share, such as the position of a watch or a user's
// device. Its account may be on a backend, so the store does not check that the account exists,
// and keeps the entries of removed users.
type Entry struct {
	Kind    string
	Account mailbox.AccountID
	Key     string
	Value   []byte // not empty
}

// Entries is the part of a store that keeps entries.
type Entries interface {
	// EntriesOf returns the entries of one kind and account, sorted by key.
	EntriesOf(ctx context.Context, kind string, account mailbox.AccountID) ([]Entry, error)
	// EachEntry yields all entries of a kind, sorted by account and key, or an error, which ends the
	// loop. The loop may use the store.
	EachEntry(ctx context.Context, kind string) iter.Seq2[Entry, error]
	// ChangeEntry replaces a value by the result of change, and publishes the events of change, in
	// one transaction. An empty value means that there is no entry. change may be called more than
	// once, and must not use the store.
	ChangeEntry(ctx context.Context, kind string, account mailbox.AccountID, key string, change EntryChange) error
}

// An EntryReader reads single entries.
type EntryReader interface {
	// EntryValue returns the value of an entry, or nil if there is none.
	EntryValue(ctx context.Context, kind string, account mailbox.AccountID, key string) ([]byte, error)
}

// An EntryChange returns the new value of an entry. An error leaves the entry as it is.
type EntryChange = func(old []byte) (value []byte, events []mailbox.Event, err error)
