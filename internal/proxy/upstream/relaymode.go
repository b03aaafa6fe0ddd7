package upstream

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/courier"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/imaprelay"
	"github.com/starling-mail/starling/internal/proxy/loginroute"
	"github.com/starling-mail/starling/mailbox"
)

// Relays logs in the clients that get a connection of their own to a server of a Store, and passes
// hints to them (docs/internals/design/connections.md#relay-mode). Their accounts are not open in
// the Store. Any number of goroutines may use it. The Store needs the options Hints, Listen and
// LogOut.
type Relays struct {
	store *Store

	mu       sync.Mutex
	accounts map[mailbox.AccountID]*relayedAccount
}

// A relayedAccount has the relayed sessions of one account on this node.
type relayedAccount struct {
	relays   *Relays
	id       mailbox.AccountID
	upstream string // ServerOptions.Name
	name     string // RoutedLogin.Account

	// Relays.mu guards these fields.
	sessions []*relayedSession // replaced at each change, so that hints need no lock
	stops    []func()          // of the listeners; nil before the first IDLE
}

// A relayedSession is the login of one client. It implements imaprelay.Backend.
type relayedSession struct {
	link         imaprelay.Link
	account      *relayedAccount
	server       *server
	pinned       *connpool.Account // keeps the user on the server; nil if the backend has only one
	stopFence    func() bool       // nil unless pinned is set
	address      string            // of the server
	user         string            // RoutedLogin.User
	loginName    string            // RoutedLogin.Name
	lastHint     atomic.Uint64     // the Line of the session's own latest hint
	unstableUIDs bool              // the server is Courier; see unstableuids.go

	mu       sync.Mutex
	holder   mailbox.CredentialHolder
	follower imaprelay.Follower
	revoked  *mailbox.Error
	released bool
}

// NewRelays returns the Relays of a Store. It must be called only once for each Store.
func NewRelays(s *Store) *Relays {
	r := &Relays{store: s, accounts: map[mailbox.AccountID]*relayedAccount{}}
	s.relays.Store(r)
	return r
}

// LogIn is like Store.LogIn, but the user's Credential has the connection that has logged in. The
// caller ends the login by Release of the Credential, and not by EndLogin.
func (r *Relays) LogIn(ctx context.Context, l RoutedLogin) (u auth.Login, err error) {
	err = r.store.atServer(ctx, &l, func(ctx context.Context, sv *server, af *affinity) error {
		session, err := r.connect(ctx, sv, af, &l)
		if err != nil {
			return err
		}
		if af != nil && !af.admits() || session.outdated() {
			session.Release(nil)
			return ErrMoved
		}
		u = auth.NewBackendLogin(l.User, session.account.id, session)
		return nil
	})
	return u, err
}

// connect logs in, and adds the session.
func (r *Relays) connect(ctx context.Context, sv *server, af *affinity, l *RoutedLogin) (*relayedSession, error) {
	c, err := sv.poolOf(af).ConnectClient(ctx, l.Account, l.Login)
	if err != nil && l.Verified && imapclient.LoginRefused(err) {
		return nil, unavailable(fmt.Errorf("%w: %v", loginroute.ErrLookupCredentials, err))
	}
	if err != nil {
		if imapclient.LoginRefused(err) {
			r.store.Refused(*l) // a watch may have the same password
		}
		return nil, loginRefusal(err)
	}
	link, err := c.Detach(ctx)
	if err != nil {
		return nil, loginRefusal(unavailable(err))
	}
	session := &relayedSession{link: *link, server: sv, address: sv.o.Dialer.Addr, user: l.User, loginName: l.Name}
	session.unstableUIDs = courier.IsGreeting(c.Greeting())
	if af != nil {
		session.address = cmp.Or(af.place.Address, session.address)

		session.pinned, err = af.server.HoldAccount(l.Account)
		if err != nil {
			link.Close()
			return nil, err
		}
		af.keepFor(session.pinned)
		session.stopFence = context.AfterFunc(af.allowed, func() { session.cutOff(af.Held()) })
	}
	r.add(session, l.Account)
	return session, nil
}

func (r *Relays) add(session *relayedSession, name string) {
	upstream := session.server.o.Name
	id := AccountID(upstream, name)
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.accounts[id]
	if a == nil {
		a = &relayedAccount{relays: r, id: id, upstream: upstream, name: name}
		r.accounts[id] = a
	}
	a.sessions = append(slices.Clip(a.sessions), session)
	session.account = a
}

func (r *Relays) remove(session *relayedSession) {
	a := session.account
	r.mu.Lock()
	defer r.mu.Unlock()
	a.sessions = slices.DeleteFunc(slices.Clone(a.sessions), func(other *relayedSession) bool { return other == session })
	if len(a.sessions) > 0 {
		return
	}
	delete(r.accounts, a.id)
	for _, stop := range a.stops {
		stop()
	}
}

// sessionsOf returns the sessions of an account. The caller must not change the slice. r may be nil.
func (r *Relays) sessionsOf(account mailbox.AccountID) []*relayedSession {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if a := r.accounts[account]; a != nil {
		return a.sessions
	}
	return nil
}

// Stats is Store.Stats with the relayed users and their connections.
func (r *Relays) Stats() []mailstore.UpstreamStats {
	list := r.store.Stats()
	r.mu.Lock()
	accounts := slices.Collect(maps.Values(r.accounts))
	r.mu.Unlock()
	for _, a := range accounts {
		i := slices.IndexFunc(list, func(s mailstore.UpstreamStats) bool { return s.Name == a.upstream })
		if i >= 0 { // otherwise SetServers has removed the server
			a.count(&list[i])
		}
	}
	return list
}

func (a *relayedAccount) count(stats *mailstore.UpstreamStats) {
	if !a.relays.store.HasAccount(a.id) {
		stats.Users++
	}
	for _, session := range a.relays.sessionsOf(a.id) {
		if f := session.currentFollower(); f != nil && f.Idling() {
			stats.Watching++
		} else {
			stats.Working++
		}
	}
}

// usages returns the relayed accounts that are not open in the Store too. r may be nil.
func (r *Relays) usages() (list []Usage) {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	accounts := slices.Collect(maps.Values(r.accounts))
	r.mu.Unlock()
	for _, a := range accounts {
		sessions := r.sessionsOf(a.id)
		if len(sessions) > 0 && !r.store.HasAccount(a.id) {
			list = append(list, Usage{Upstream: a.upstream, Address: sessions[0].address, User: sessions[0].user})
		}
	}
	return list
}

// Revoke ends the sessions of an account.
func (r *Relays) Revoke(account mailbox.AccountID, why *mailbox.Error) {
	for _, session := range r.sessionsOf(account) {
		session.revoke(why)
	}
}

// EndOutdated ends the sessions whose server Store.SetServers has replaced, or whose user it has given
// to another server.
func (r *Relays) EndOutdated() {
	plan := r.store.newPlan(ending.Reload)
	repeatEviction(func() (done bool) {
		outdated := r.find((*relayedSession).outdated)
		for _, session := range outdated {
			session.endBy(plan)
		}
		return len(outdated) == 0
	})
}

// find returns the sessions that match. r may be nil.
func (r *Relays) find(match func(*relayedSession) bool) (list []*relayedSession) {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range r.accounts {
		for _, session := range a.sessions {
			if match(session) {
				list = append(list, session)
			}
		}
	}
	return list
}

// endBy adds the session's client to a planned end.
func (s *relayedSession) endBy(plan *ending.Plan) {
	s.mu.Lock()
	holder, canFinish := s.holder.(ending.Holder)
	s.mu.Unlock()
	if canFinish {
		holder.EndBy(plan)
		return
	}
	s.account.relays.store.o.LogOut(s.account.id)
}

func (s *relayedSession) outdated() bool {
	store := s.account.relays.store
	return store.serverOf(s.loginName) != s.server
}

// Link implements imaprelay.Backend.
func (s *relayedSession) Link() *imaprelay.Link { return &s.link }

// Check implements mailbox.Credential. The server decides how long a login lasts.
func (*relayedSession) Check(context.Context) {}

// Hold implements mailbox.Credential, for one holder.
func (s *relayedSession) Hold(h mailbox.CredentialHolder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holder = h
	if s.revoked != nil {
		h.Revoked(s.revoked)
	}
}

func (s *relayedSession) revoke(why *mailbox.Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.revoked = why
	if s.holder != nil {
		s.holder.Revoked(why)
	}
}

// cutOff closes the connection at once, because the node must not use the server any more. why may be nil.
func (s *relayedSession) cutOff(why error) {
	s.revoke(lostPlace(why))
	s.link.Close()
}

// Release implements mailbox.Credential. It ends the session, also without a Hold.
func (s *relayedSession) Release(mailbox.CredentialHolder) {
	s.mu.Lock()
	again := s.released
	s.released = true
	s.holder = nil
	s.follower = nil
	s.mu.Unlock()
	if again {
		return
	}
	s.link.Close()
	s.account.relays.remove(s)
	if s.pinned != nil {
		s.stopFence()
		s.pinned.Release()
	}
}

// imapserver finds this interface in the Credential of a login.
var _ imaprelay.Backend = (*relayedSession)(nil)
