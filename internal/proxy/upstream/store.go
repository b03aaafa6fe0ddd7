package upstream

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/election"
	"github.com/starling-mail/starling/mailbox"
)

// StoreOptions say which servers keep the mail, and how to use and watch them.
type StoreOptions struct {
	// Servers are the backends. A user belongs to the first one whose Serves accepts the
	// name.
	Servers []ServerOptions
	// Publish receives the changes found in watched mailboxes, and events about mailboxes that were
	// created, deleted, renamed, subscribed or unsubscribed. If several nodes watch a mailbox, only
	// one of them publishes its changes.
	Publish mailstore.Publish
	// Here receives the events that concern only clients on this node.
	Here mailstore.Publish
	// Hints receives Truncated Changes which only say that a client has changed a mailbox, for Listen
	// on all nodes. Those of Store.Hint have a made-up account and mailbox. They need not be stored.
	Hints mailstore.Publish
	// Listen calls handle with the events of an account that any node publishes, and lost after some
	// were missed, until stop is called.
	//
	// Publish, Here, Hints and Listen are the event bus. "imapd watch" has no clients and no Peers, and
	// leaves all four nil: events then reach only the sessions of this Store.
	Listen func(account mailbox.AccountID, handle func([]mailbox.Event), lost func()) (stop func())
	// LogOut ends the connections of an account's clients on this node with BYE, so that they log in
	// again. It may be called several times, and must not wait. The clients of package imapserver
	// leave without it.
	LogOut func(mailbox.AccountID)
	// Moving, if not nil, adds the further sessions of an account that leaves its server to the planned end.
	// It may be called several times, and must not wait.
	Moving func(mailbox.AccountID, *ending.Plan)
	// Grace returns the time for the writes of clients that must log in again. Nil: 30 seconds.
	Grace func() time.Duration

	// Peers are the other nodes. Nil: there are none.
	Peers election.Peers
	// Takeover is the time after which another node replaces a publisher that does not answer. It
	// also limits the wait for other answers of nodes. 0: one second.
	Takeover time.Duration
	// CacheSize is the approximate size of the cache of envelopes and structures, in octets. 0: 64
	// MiB; negative: no cache.
	CacheSize int
	// NoWebhooks says that no durable group on this node gets the published changes. Then the node
	// publishes for no node that has such groups, and does not ask a server for the counts of a Change
	// other than Messages and UIDNext.
	NoWebhooks bool
	// HasListeners, if set, reports whether a program listens to the published events, on any node. They
	// then have a UserName, and even with NoWebhooks all counts and a client's last write. It must not block.
	HasListeners func() bool

	Spool SpoolOptions
	Log   zerolog.Logger
}

// A Store gives access to mail on other servers. It knows only open accounts: LogIn opens an
// account, and EndLogin closes it after the last logout. Any number of goroutines may use a Store.
//
// Methods use the session of the credential that their context names (mailbox.WithCredential), and
// return an error of kind Unavailable if it has ended, or if there is none.
type Store struct {
	o       StoreOptions
	servers atomic.Pointer[[]*server]
	relays  atomic.Pointer[Relays] // nil before NewRelays
	cache   *cache
	spool   *spooler

	election *election.Election // of the publishers

	mu       sync.Mutex
	accounts map[mailbox.AccountID]*userAccount
	boxes    map[mailbox.ID][]*box // of all sessions, by box.ID
	tracked  map[mailbox.ID]*box   // by box.trackedID
	watches  map[mailbox.ID]int    // calls of Watch, by box.trackedID
	scopes   map[trackerScope]int  // the same calls, by the scopes of their IDs
	closing  bool                  // Close has begun
	closed   bool
	// lastScopes has the scope of each visitor's latest session.
	lastScopes lru.Map[visitor, trackerScope]
	// generations has generation.number for the new sessions of an account at a server of a pool.
	generations lru.Map[generationKey, uint64]

	watchers    sync.WaitGroup // running watchers, including those that must stop
	lastResyncs sync.WaitGroup
	hints       hintRouter
	requests    requestLimits // to other nodes
}

// Open returns a Store. It does not connect yet. The caller must Close it.
func Open(o StoreOptions) *Store {
	o.Peers = cmp.Or[election.Peers](o.Peers, alone{})
	o.Publish = orDiscard(o.Publish)
	o.Here = orDiscard(o.Here)
	o.Hints = orDiscard(o.Hints)
	o.Takeover = cmp.Or(max(o.Takeover, 0), defaults.ProxyTakeover)
	o.CacheSize = cmp.Or(o.CacheSize, defaults.ProxyCacheSize)
	s := &Store{
		o:        o,
		cache:    newCache(o.CacheSize),
		spool:    newSpooler(o.Spool),
		accounts: map[mailbox.AccountID]*userAccount{},
		boxes:    map[mailbox.ID][]*box{},
		tracked:  map[mailbox.ID]*box{},
		watches:  map[mailbox.ID]int{},
		scopes:   map[trackerScope]int{},
	}
	s.SetServers(o.Servers)
	s.election = election.New(election.Options{
		Separate: o.NoWebhooks,
		Peers:    o.Peers,
		Takeover: o.Takeover,
		Changed:  s.leaderChanged,
		Publish:  s.publish,
		Log:      o.Log,
	})
	return s
}

func orDiscard(publish mailstore.Publish) mailstore.Publish {
	if publish == nil {
		return func([]mailbox.Event) {}
	}
	return publish
}

// serverList returns the servers.
func (s *Store) serverList() []*server {
	if l := s.servers.Load(); l != nil {
		return *l
	}
	return nil
}

// SetServers replaces the servers. A server with the same Name and Revision keeps its connections,
// and gets the new limits and intervals. A new interval applies after the current wait. Users of
// the other servers, and users whom another server serves now, must log in again.
func (s *Store) SetServers(list []ServerOptions) {
	old := s.serverList()
	next := make([]*server, len(list))
	for i, so := range list {
		same := slices.IndexFunc(old, func(sv *server) bool { return sv.o.Name == so.Name && sv.o.Revision == so.Revision })
		if same >= 0 {
			next[i] = old[same]
			next[i].renew(so)
		} else {
			so.Options.Log = s.o.Log.With().Str("upstream", so.Name).Logger()
			so.MakeRoom = s.roomMaker(so.Name)
			next[i] = newServer(so)
		}
	}
	s.servers.Store(&next)
	s.evictOutdated(func(acc *userAccount) bool { return s.serverOf(acc.loginName) != acc.server })
	for _, sv := range old {
		if !slices.Contains(next, sv) {
			s.retire(sv)
		}
	}
}

// Ready returns an error only after Close. If one server is down, users of the other servers can
// still log in.
func (s *Store) Ready(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return unavailable(connpool.ErrClosed)
	}
	return nil
}

// Close ends all connections and forgets all accounts.
func (s *Store) Close() error {
	s.finishLastResyncs()
	s.election.Close()
	s.mu.Lock()
	s.closed = true
	for _, acc := range s.accounts {
		s.dropAccount(acc)
	}
	s.mu.Unlock()
	for _, sv := range s.serverList() {
		sv.close()
	}
	s.watchers.Wait()
	return nil
}

// noUser returns the error for an account that is not open, or for a session that has ended.
func (s *Store) noUser(ctx context.Context) error {
	if err := s.Ready(ctx); err != nil {
		return err
	}
	if mailbox.CredentialOf(ctx) != nil {
		return unavailable(errSessionEnded) // after NONEXISTENT, a client might delete its copy
	}
	return unavailable(errNoCredential)
}

// errNoBox returns the error for an unknown mailbox.
func errNoBox(op string) error { return &mailbox.Error{Kind: mailbox.NonExistent, Op: op} }
