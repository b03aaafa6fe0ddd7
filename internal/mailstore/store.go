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

	"github.com/starling-mail/starling/mailbox"
)

// A Store keeps accounts, mailboxes and messages. All stores have all methods, so a store that wraps
// another one embeds it and replaces some methods. If a store lacks a feature, the method returns an
// error of kind Cannot (see Defaults). If only some accounts lack it, Traits tells.
// With optional interfaces, each wrapper would hide those that it does not repeat.
type Store interface {
	// Mail
	Mailboxes
	UIDAdopter
	PrivateSeen
	Annotator
	Messages
	Replacer
	Keeper
	Indexes

	// Users
	Users
	UserBatcher
	RemovedUsers
	URLKeeper
	ACLs
	Quotas
	SharedQuotas
	QuotaReader

	// Events
	Feed
	GroupSourcer

	// Accounts on other servers
	Distinguisher
	Logins
	Watched

	// Operation
	Inventory
	Checker
	Backuper
	AccountMover
	Meter
	Troubled
	// Maintain runs the periodic maintenance now. It deletes data whose retention is over.
	Maintain(ctx context.Context) error
	// Ready returns nil, or the reason why the store cannot serve now.
	Ready(ctx context.Context) error
	// Close waits for the changes in progress and closes the store.
	Close() error
}

// Publish receives the committed events of one store, in order. It must not wait for clients or
// networks, because the store calls it after the commit and before the reply.
type Publish func(events []mailbox.Event)
