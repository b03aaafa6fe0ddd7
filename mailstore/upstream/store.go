package upstream

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/defaults"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
	"github.com/starling-mail/starling/mailstore/upstream/watch"
)

// StoreOptions say which servers keep the mail, and how to use and watch them.
type StoreOptions struct {
	// Servers are the upstream servers. A user belongs to the first one whose Serves accepts the
	// name.
	Servers []ServerOptions
	// Publish receives the changes found in watched mailboxes, and events about mailboxes that were
	// created, deleted, renamed, subscribed or unsubscribed.
	Publish mailstore.Publish
	// Here receives the events that concern only sessions on this node. It may be nil.
	Here mailstore.Publish
	// Listen calls handle with the events of an account that any node publishes, and lost after some
	// were missed, until stop is called. Only WatchAccount needs it, and only if there are Peers.
	Listen func(account mailbox.AccountID, handle func([]mailbox.Event), lost func()) (stop func())
	// LogOut ends the connections of an account's clients on this node with BYE, so that they log in
	// again. It may be called several times, and must not wait. Only Locate needs it.
	LogOut func(mailbox.AccountID)

	// Peers are the other nodes. Nil: there are none.
	Peers watch.Peers
	// Takeover limits the time for which a write waits for the mailbox's leader. It is also the
	// time after which another node replaces a leader that does not answer. 0: one second.
	Takeover time.Duration
	// CacheSize is the approximate size of the cache of envelopes and structures, in octets. 0: 64
	// MiB; negative: no cache.
	CacheSize int

	Spool SpoolOptions
	Log   zerolog.Logger
}

// A Store gives access to mail on other servers. It knows only open accounts: Verify opens an
// account, and EndLogin closes it after the last logout. For an account that is not open, methods
// return an error of kind NonExistent. Any number of goroutines may use a Store.
type Store struct {
	o       StoreOptions
	servers atomic.Pointer[[]*server]
	cache   *cache
	table   *watch.Table
	spool   *spooler

	mu       sync.Mutex
	accounts map[mailbox.AccountID]*openAccount
	boxes    map[mailbox.ID]*box
	leads    map[mailbox.ID]struct{} // mailboxes that this node leads, by decision of the table
	closed   bool
	// accountWatchers has the accounts of which this node watches any mailbox.
	accountWatchers map[*openAccount]*accountWatcher

	watchers sync.WaitGroup // running watchers, including those that must stop, and requests of resyncSoon
	hints    hintRouter
	requests requestLimits                     // to other nodes
	compared atomic.Pointer[progressByMailbox] // as leaders have last reported it; nil at first
	informed peerStates                        // which nodes have got all announcements
}

// Open returns a Store. It does not connect yet. The caller must Close it.
func Open(o StoreOptions) *Store {
	o.Peers = cmp.Or[watch.Peers](o.Peers, watch.Alone{})
	o.Takeover = cmp.Or(max(o.Takeover, 0), defaults.ProxyTakeover)
	o.CacheSize = cmp.Or(o.CacheSize, defaults.ProxyCacheSize)
	s := &Store{
		o:               o,
		cache:           newCache(o.CacheSize),
		spool:           newSpooler(o.Spool),
		accounts:        map[mailbox.AccountID]*openAccount{},
		boxes:           map[mailbox.ID]*box{},
		leads:           map[mailbox.ID]struct{}{},
		accountWatchers: map[*openAccount]*accountWatcher{},
	}
	s.SetServers(o.Servers)
	s.table = watch.New(watch.Options{Peers: o.Peers, Takeover: o.Takeover, Changed: s.setLeader, Log: o.Log})
	return s
}

// serverList returns the servers.
func (s *Store) serverList() []*server {
	if l := s.servers.Load(); l != nil {
		return *l
	}
	return nil
}

// SetServers replaces the servers. A server with the same Name and Revision keeps its connections.
// Users of the other ones, and users whom another server serves now, must log in again.
func (s *Store) SetServers(list []ServerOptions) {
	old := s.serverList()
	next := make([]*server, len(list))
	for i, so := range list {
		same := slices.IndexFunc(old, func(sv *server) bool { return sv.o.Name == so.Name && sv.o.Revision == so.Revision })
		if same >= 0 {
			next[i] = old[same]
		} else {
			so.Options.Log = s.o.Log.With().Str("upstream", so.Name).Logger()
			so.Accepted, so.Revoked = s.announcer(so.Name, credentialAccepted), s.announcer(so.Name, credentialRevoked)
			so.MakeRoom = s.roomMaker(so.Name)
			next[i] = newServer(so)
		}
	}
	s.servers.Store(&next)
	var leaving []*openAccount
	s.mu.Lock()
	for _, acc := range s.accounts {
		if !slices.Contains(next, acc.server) || s.serverOf(acc.loginName) != acc.server {
			leaving = append(leaving, acc)
		}
	}
	s.mu.Unlock()
	for _, acc := range leaving {
		s.closeAccount(acc) // if it is only kept for the next login
		if s.o.LogOut != nil {
			s.o.LogOut(acc.id)
		}
	}
	if len(old) == 0 {
		return
	}
	time.AfterFunc(evictAfter, func() {
		for _, acc := range leaving {
			acc.Account.Close()
			s.closeAccount(acc)
		}
		for _, sv := range old {
			if !slices.Contains(next, sv) {
				sv.close()
			}
		}
	})
}

// awaitMove waits until the clients of an account have left the server on which it was before a call of
// SetServers.
func (s *Store) awaitMove(ctx context.Context, id mailbox.AccountID, to *server) error {
	for {
		acc := s.account(id)
		if acc == nil || acc.server == to {
			return nil
		}
		select {
		case <-acc.dropped:
		case <-ctx.Done():
			return unavailable(fmt.Errorf("clients are still at the user's previous server: %w", context.Cause(ctx)))
		}
	}
}

// Ready returns an error only after Close. If one server is down, users of the other servers can
// still log in.
func (s *Store) Ready(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return unavailable(pool.ErrClosed)
	}
	return nil
}

// Close ends all connections and forgets all accounts.
func (s *Store) Close() error {
	s.table.Close()
	s.mu.Lock()
	s.closed = true
	for _, b := range s.boxes {
		s.drop(b)
	}
	for _, a := range s.accountWatchers {
		a.close()
	}
	for _, acc := range s.accounts {
		if acc.closing != nil {
			acc.closing.Stop()
		}
	}
	s.accounts = map[mailbox.AccountID]*openAccount{}
	s.mu.Unlock()
	for _, sv := range s.serverList() {
		sv.close()
	}
	s.watchers.Wait()
	return nil
}

// publish implements host.
func (s *Store) publish(events []mailbox.Event) {
	if len(events) > 0 && s.o.Publish != nil {
		s.o.Publish(events)
	}
	if s.o.Listen == nil {
		s.tellSubscribers(events)
	}
}

// noUser returns the error for an account that is not open.
func (s *Store) noUser(op string) error {
	if err := s.Ready(context.Background()); err != nil {
		return err
	}
	return &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Text: "nobody is logged in to this account"}
}

// errNoBox returns the error for an unknown mailbox.
func errNoBox(op string) error { return &mailbox.Error{Kind: mailbox.NonExistent, Op: op} }

// Watch implements mailstore.Watched.
func (s *Store) Watch(id mailbox.ID) (stop func()) {
	s.table.Watch(id)
	return func() { s.table.Unwatch(id) }
}

// The table of leaders (package watch) calls setLeader when this node becomes the leader of a
// mailbox, or is no longer its leader.
func (s *Store) setLeader(id mailbox.ID, leads bool) {
	s.mu.Lock()
	b := s.boxes[id]
	if leads {
		s.leads[id] = struct{}{}
		if b != nil {
			s.startWatching(b)
		}
	} else {
		delete(s.leads, id)
		if b != nil {
			b.stopWatching()
		}
	}
	s.mu.Unlock()
	if leads && b == nil {
		s.able(id, false) // the account is not open on this node; when it is opened, the method learn starts a watcher
	}
}

// able implements host.
func (s *Store) able(id mailbox.ID, able bool) { s.table.Able(id, able) }

// startWatching starts a watcher if this node leads the mailbox. mu is held.
func (s *Store) startWatching(b *box) {
	if _, leads := s.leads[b.ID]; !leads || s.closed {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.watcher == nil {
		b.watcher = newMailboxWatcher(s, s.useAccountWatcher(b.account), b, b.source.newSyncer(), &s.watchers)
	}
}

// stopWatching stops the mailbox's watcher, if there is one.
func (b *box) stopWatching() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.watcher != nil {
		b.watcher.stop()
		b.watcher = nil
	}
}
