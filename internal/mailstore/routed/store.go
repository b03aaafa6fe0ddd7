// Package routed combines two stores into one: a local store, which has all local users and their
// mail, and an Upstream, which has the accounts on other servers. Clients are served from a
// [Store]. Administration and delivery use the local store directly.
package routed

import (
	"context"
	"errors"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Upstream is a store for accounts on other servers. It is implemented by internal/proxy/upstream,
// which also verifies the passwords of the users and publishes the changes of their mailboxes.
type Upstream interface {
	holder
	mailstore.TraitsProvider
	mailstore.Logins
	mailstore.Watched

	// HasAccount and HasMailbox report whether this store knows an account or a mailbox. It knows
	// an account while the user is logged in on this node, and each mailbox that it has returned
	// for such an account. Both methods return immediately.
	HasAccount(account mailbox.AccountID) bool
	HasMailbox(box mailbox.ID) bool
	// ForMailbox is that of mailstore.Sessions, for one of this store's accounts.
	ForMailbox(ctx context.Context, box mailbox.ID) (_ context.Context, ok bool)
	// Close releases all resources. Later calls return errors.
	Close() error
}

// A holder has the methods that both stores have for their accounts and mailboxes. They are documented in
// package mailstore.
type holder interface {
	mailstore.Mailboxes
	mailstore.Writer
	mailstore.Replacer
	mailstore.PageReader
	UpdateFlags(ctx context.Context, box mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate) (mailstore.Flagged, error)
	Expunge(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error)
	Copy(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error)
	Move(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error)
	Quota(ctx context.Context, account mailbox.AccountID) (mailbox.Quota, error)
}

// A Store passes each request to the store that has the account or mailbox. All other requests go to
// the local store: it returns NonExistent for an unknown account or mailbox, and users of an Upstream
// need no other methods (see mailstore.Backend). So Ready considers only the local store, too: a backend
// that is down is down for all nodes, so there is no reason to send clients to another node. And the feed
// is the local one: each node reads the changes for its own clients from the backend.
type Store struct {
	mailstore.Served // the local store
	upstream         Upstream
	recorder         *Recorder // nil: backend events are not kept for durable groups
}

var _ mailstore.Served = (*Store)(nil)

// ForMailbox implements mailstore.Sessions.
func (s *Store) ForMailbox(ctx context.Context, account mailbox.AccountID, box mailbox.ID) (_ context.Context, ok bool) {
	if s.upstream.HasAccount(account) {
		return s.upstream.ForMailbox(ctx, box)
	}
	return ctx, true
}

// New returns a Store. Its Close closes both stores.
func New(local mailstore.Served, u Upstream) *Store { return &Store{Served: local, upstream: u} }

// of returns the store that has an account.
func (s *Store) of(account mailbox.AccountID) holder {
	if s.upstream.HasAccount(account) {
		return s.upstream
	}
	return s.Served
}

// at returns the store that has a mailbox.
func (s *Store) at(box mailbox.ID) holder {
	if s.upstream.HasMailbox(box) {
		return s.upstream
	}
	return s.Served
}

// Traits implements mailstore.TraitsProvider.
func (s *Store) Traits(account mailbox.AccountID, credential mailbox.Credential) mailstore.Traits {
	if !s.upstream.HasAccount(account) {
		return s.Served.Traits(account, credential)
	}
	t := s.upstream.Traits(account, credential)
	t.Lacks |= mailstore.Sharing
	if t.Backend != nil {
		t.Lacks &^= mailstore.AccountEvents // see Backend.WatchAccount
	}
	return t
}

// EndLogin implements mailstore.Logins.
func (s *Store) EndLogin(account mailbox.AccountID) {
	if s.upstream.HasAccount(account) {
		s.upstream.EndLogin(account)
	}
}

// Watch implements mailstore.Watched.
func (s *Store) Watch(box mailbox.ID) (stop func()) {
	if s.upstream.HasMailbox(box) {
		return s.upstream.Watch(box)
	}
	return nil
}

// Close implements mailstore.Served.
func (s *Store) Close() error {
	err := s.upstream.Close()
	if s.recorder != nil {
		err = errors.Join(err, s.recorder.Close())
	}
	return errors.Join(err, s.Served.Close())
}
