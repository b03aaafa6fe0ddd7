// Package routed combines two stores into one: a local store, which has all local users and their
// mail, and an Upstream, which has the accounts on other servers. Clients are served from a
// [Store]. Administration and delivery use the local store directly.
package routed

import (
	"context"
	"errors"
	"sync"

	"github.com/starling-mail/starling/internal/base/optional"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Upstream is a store for accounts on other servers. It is implemented by internal/proxy/upstream,
// which also verifies the passwords of the users and publishes the changes of their mailboxes.
type Upstream interface {
	holder
	mailstore.Distinguisher
	mailstore.Logins
	mailstore.Watched

	// HasAccount and HasMailbox report whether this store knows an account or a mailbox. It knows
	// an account while the user is logged in on this node, and each mailbox that it has returned
	// for such an account. Both methods return immediately.
	HasAccount(account mailbox.AccountID) bool
	HasMailbox(box mailbox.ID) bool
	// Compare asks for the current state of the mailboxes that this node watches. It asks their
	// leaders, which are the nodes that follow them on the backend. If a mailbox has
	// changes that this node does not know yet, Compare returns a truncated Change of it.
	Compare(ctx context.Context) []mailbox.Event
	// Close releases all resources. Later calls return errors.
	Close() error
}

// A holder has the methods of both stores that need the account or the mailbox.
type holder interface {
	mailstore.Mailboxes
	mailstore.Messages
	mailstore.Replacer
	mailstore.Quotas
}

// None is an empty local store, for nodes whose users are all on other servers.
type None struct{ mailstore.Empty }

// A Store passes each request to the store that has the account or mailbox. All other requests go to
// the local store: it returns NonExistent for an unknown account or mailbox, and users of an Upstream
// need no other methods (Traits.Lacks). So Ready considers only the local store, too: a backend that is
// down is down for all nodes, so there is no reason to send clients to another node.
type Store struct {
	mailstore.Store // the local store
	upstream        Upstream
	recorder        *Recorder // nil: backend events are not kept for durable groups

	mu    sync.Mutex
	found []mailbox.Event // events of Compare that ReadFeed has not returned yet
}

var _ mailstore.Store = (*Store)(nil)

// ForMailbox returns a context for work on a mailbox that belongs to no client. The result ok is false
// if the mailbox is on a backend, and no login can read it now.
func (s *Store) ForMailbox(ctx context.Context, account mailbox.AccountID, box mailbox.ID) (_ context.Context, ok bool) {
	if finder, ok := s.upstream.(optional.CredentialFinder); ok && s.upstream.HasAccount(account) {
		return finder.ForMailbox(ctx, box)
	}
	return ctx, true
}

// New returns a Store. Its Close closes both stores.
func New(local mailstore.Store, u Upstream) *Store { return &Store{Store: local, upstream: u} }

// of returns the store that has an account.
func (s *Store) of(account mailbox.AccountID) holder {
	if s.upstream.HasAccount(account) {
		return s.upstream
	}
	return s.Store
}

// at returns the store that has a mailbox.
func (s *Store) at(box mailbox.ID) holder {
	if s.upstream.HasMailbox(box) {
		return s.upstream
	}
	return s.Store
}

// Traits implements mailstore.Distinguisher.
func (s *Store) Traits(account mailbox.AccountID, credential mailbox.Credential) mailstore.Traits {
	if !s.upstream.HasAccount(account) {
		return s.Store.Traits(account, credential)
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

// ReadFeed implements mailstore.Feed. It first returns the events of the local store's feed. An
// Upstream has no feed. So at the end of the local feed, ReadFeed returns the events that
// Upstream.Compare has found, each of them once.
//
// If the local feed cannot be read, ReadFeed returns the events of Upstream.Compare together with
// the error. But if the cursor is outdated (NonExistent), it returns no events, because the caller
// then compares everything anyway.
func (s *Store) ReadFeed(ctx context.Context, after mailstore.Cursor, limit int) ([]mailbox.Event, mailstore.Cursor, error) {
	events, cursor, err := s.Store.ReadFeed(ctx, after, limit)
	if mailbox.KindOf(err) == mailbox.NonExistent || len(events) >= limit {
		return events, cursor, err
	}
	found := s.upstream.Compare(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.found = append(s.found, found...)
	n := min(limit-len(events), len(s.found))
	events = append(events, s.found[:n]...)
	s.found = s.found[n:]
	return events, cursor, err
}

// Close implements mailstore.Store.
func (s *Store) Close() error {
	err := s.upstream.Close()
	if s.recorder != nil {
		err = errors.Join(err, s.recorder.Close())
	}
	return errors.Join(err, s.Store.Close())
}
