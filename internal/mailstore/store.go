// Package mailstore is the contract between Starling and its mail stores. A store
// assigns a ModSeq to each change of a mailbox, inside the transaction of the change. This gives
// the changes of a mailbox their order. In the same transaction the store writes the event to its
// feed and updates the quota usage. Every store passes the test suite in package storetest.
//
// Rules for every method:
//
//   - A call that returns without an error has made its change durable.
//   - A call that returns an error has changed nothing, unless the error's kind is mailbox.Unknown:
//     then the change may have been committed or not, and the caller must not simply repeat the
//     call.
//   - The store passes each committed event to Publish exactly once, in the order of the mailbox's
//     ModSeqs, before the call returns.
//   - Errors carry a mailbox.Kind. When its context ends, a call stops waiting; a change that has
//     already begun may still be committed (kind Unknown).
//   - Methods may be called from any number of goroutines. The store neither uses nor changes a
//     value after returning it.
package mailstore

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A Store is a built-in store with all its parts. Only the node and package admin need the whole. All stores
// have all methods, so a store that wraps another one embeds it and replaces some methods. If a store lacks
// a feature, the method returns an error of kind Cannot (see Defaults).
type Store interface {
	Served
	Entries
	EntryReader
	Operation
}

// Served are the parts that serve clients and listeners. Package routed adds the accounts on backends to them.
type Served interface {
	Mail
	Accounts
	Events
	Sessions
	// Ready returns nil, or the reason why the store cannot serve now.
	Ready(ctx context.Context) error
	// Close waits for the changes in progress and closes the store.
	Close() error
}

// Mail is the part of a store with mailboxes and messages.
type Mail interface {
	Mailboxes
	ModSeqRaiser
	PrivateSeen
	Annotator
	Messages
	Replacer
	DeletedMail
	Indexes

	// ListName returns a part of the result of List: at least the entry with this valid name, one
	// mailbox below it and one subscribed name below it, as far as they exist. Of the entries below
	// the name, only the name is reliable, and that one has an ID and one is subscribed.
	ListName(ctx context.Context, account mailbox.AccountID, name string) ([]Info, error)

	// ListBelow returns a part of the result of List: at least all entries below this valid name.
	ListBelow(ctx context.Context, account mailbox.AccountID, parent string) ([]Info, error)

	// ListLevel returns a part of the result of List: at least what ListName returns for each name
	// directly below parent, which is valid, or empty for the top level.
	ListLevel(ctx context.Context, account mailbox.AccountID, parent string) ([]Info, error)

	// AdoptUIDs sets the UIDVALIDITY of a mailbox, and raises its UIDNEXT, but never lowers it. So it can
	// continue the numbering of another server, and clients keep their caches. If the UIDVALIDITY
	// changes, AdoptUIDs publishes EventUIDValidityChanged.
	//
	// The error is of kind Cannot if the UIDVALIDITY would change although the mailbox has had a
	// message (UIDNEXT above 1), because clients may have seen its UIDs. The error is also of kind
	// Cannot if validity is 0 or too high: later mailboxes of the account get higher values, so
	// enough of them must be left.
	AdoptUIDs(ctx context.Context, box mailbox.ID, validity uint32, uidNext imap.UID) error
}

// Accounts is the part of a store with users, their rights and their quotas.
type Accounts interface {
	Users
	RemovedUsers
	URLKeeper
	ACLs
	Quotas

	// WriteUsers carries out all writes in their order, or none. A store of several databases uses
	// WriteEach instead. New accounts get INBOX and the given mailboxes. The errors and events
	// are the same as for AddUser, UpdateUser and SetQuota.
	WriteUsers(ctx context.Context, list []mailbox.UserWrite, boxes []NewMailbox) error

	// Recipient finds a user by name or alias, or returns an error of kind NonExistent. It prepares
	// a delivery with one request to the database.
	Recipient(ctx context.Context, name string) (Recipient, error)
}

// Events is the part of a store that keeps events for other nodes and for durable groups.
type Events interface {
	Feed

	// GroupSources lists the databases of the store. A node without mail of its own has none.
	GroupSources() []GroupSource
}

// Sessions is the part of a store that concerns accounts on backends, which exist only while clients use
// them. Built-in stores take it from Defaults.
type Sessions interface {
	TraitsProvider
	Logins
	Watched
	// ForMailbox returns a context for work on a mailbox that belongs to no client. The result ok is false
	// if the mailbox is on a backend, and no login can read it now.
	ForMailbox(ctx context.Context, account mailbox.AccountID, box mailbox.ID) (_ context.Context, ok bool)
}

// Publish receives the committed events of one store, in order. It must not wait for clients or
// networks, because the store calls it after the commit and before the reply.
type Publish func(events []mailbox.Event)
