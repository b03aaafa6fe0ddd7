package upstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy/connpool"
)

// An affinity is the use of one server for one user on this node. A user has at most one affinity
// in a backend, so this node never has connections to two servers for the same user.
//
// An affinity begins before the first connection. It ends when nothing uses it any more: no login in
// progress, and no account of the pool that is held or has a connection.
type affinity struct {
	of      *placedServers
	user    string // RoutedLogin.User
	place   Place
	server  *placed
	ownPlan atomic.Pointer[ending.Plan] // set when the clients must leave; that of Place.Notice comes first
	ended   chan struct{}               // closed when the last connection is closed
	// allowed ends when the node must not use the server any more; see Place.Lost.
	allowed context.Context
	forbid  context.CancelFunc

	uses     int                 // guarded by of.mu
	accounts []*connpool.Account // guarded by of.mu; several if clients write the name in different letter cases
}

// maxUses limits the simultaneous logins and accounts of one user. A lookup may name an address
// that leads back to this backend by a detour. Then each login causes another one.
const maxUses = 100

func (af *affinity) isLeaving() bool { return af.ownPlan.Load() != nil }

// admits reports whether a further login may use the affinity.
func (af *affinity) admits() bool {
	if plan := af.place.Notice.Plan(); plan != nil {
		return plan.Progress().Admitting && af.allowed.Err() == nil
	}
	return !af.isLeaving()
}

// current returns the user's present affinity with one more use, or nil.
func (s *placedServers) current(user string) *affinity {
	s.mu.Lock()
	defer s.mu.Unlock()
	af := s.affinities[user]
	if af == nil || af.isLeaving() {
		return nil
	}
	af.uses++
	return af
}

// done undoes one use. After the last one the affinity ends.
func (af *affinity) done() {
	af.of.mu.Lock()
	af.uses--
	last := af.uses == 0 && af.of.affinities[af.user] == af // false after close
	if last {
		delete(af.of.affinities, af.user)
		af.server.affinities--
		af.server.unused = time.Now()
	}
	af.of.mu.Unlock()
	if last {
		af.place.release()
		close(af.ended)
	}
}

// Held implements connpool.Fence.
func (af *affinity) Held() error {
	if af.place.Held == nil {
		return nil
	}
	return af.place.Held()
}

// keepFor keeps the affinity until the account has closed its last connection.
func (af *affinity) keepFor(a *connpool.Account) {
	first := a.OnEnd(func() { af.remove(a) })
	if first { // the caller holds the account, so it has not ended yet
		af.add(a)
	}
}

// has reports whether an account counts as a use.
func (af *affinity) has(a *connpool.Account) bool {
	af.of.mu.Lock()
	defer af.of.mu.Unlock()
	return slices.Contains(af.accounts, a)
}

// add counts an account as one more use.
func (af *affinity) add(a *connpool.Account) {
	af.of.mu.Lock()
	defer af.of.mu.Unlock()
	af.uses++
	af.accounts = append(af.accounts, a)
}

// remove undoes add.
func (af *affinity) remove(a *connpool.Account) {
	af.of.mu.Lock()
	af.accounts = slices.DeleteFunc(af.accounts, func(b *connpool.Account) bool { return a == b })
	af.of.mu.Unlock()
	af.done()
}

// close ends all affinities after all connections were closed.
func (s *placedServers) close() {
	s.mu.Lock()
	s.closed = true
	all, affinities := s.all, s.affinities
	s.all, s.affinities = map[endpoint]*placed{}, map[string]*affinity{}
	s.mu.Unlock()
	for _, p := range all {
		p.Close()
	}
	for _, af := range affinities {
		af.place.release()
		close(af.ended)
	}
}

// complete gives a place without an address the backend's own. It releases an unusable place.
func (s *placedServers) complete(p *Place) (err error) {
	if p.Address == "" {
		p.Address, p.Security = s.o.Dialer.Addr, s.o.Dialer.Security
	}
	switch p.Address {
	case "":
		err = errors.New("neither the lookup nor the [[upstream]] names a server for this user")
	case s.o.Dialer.Addr: // may be a list
	default:
		err = p.check()
	}
	if err != nil {
		p.release()
		return unavailable(fmt.Errorf("find the user's server: %w", err))
	}
	return nil
}

// attach begins an affinity of the user at p, or joins the present one, with one more use. If the
// user is at another server, attach makes the clients leave it, and returns ErrMoved when they have
// left.
func (s *Store) attach(ctx context.Context, of *placedServers, user string, p Place) (*affinity, error) {
	of.mu.Lock()
	af := of.affinities[user]
	var err error
	switch {
	case of.closed:
		err = connpool.ErrClosed
	case af == nil:
		af = &affinity{of: of, user: user, place: p, uses: 1, ended: make(chan struct{})}
		af.allowed, af.forbid = context.WithCancel(context.Background())
		af.server, err = of.server(&p)
		if err == nil {
			of.affinities[user] = af
			s.watchPlace(af) // before Close can wait for the goroutine
			of.mu.Unlock()
			return af, nil
		}
	case af.admits() && af.place.sameServer(&p):
		if af.uses < maxUses {
			af.uses++
			of.mu.Unlock()
			p.release()
			return af, nil
		}
		err = errors.New("too many simultaneous logins of this user: does the address of the user's server lead back here?")
	}
	of.mu.Unlock()
	p.release()
	if err != nil {
		return nil, unavailable(err)
	}
	s.evict(af)
	return nil, af.awaitEnd(ctx, af.place.sameServer(&p))
}

// awaitEnd returns ErrMoved when the affinity has ended. With mayJoin, it also does so when the affinity
// admits logins again.
func (af *affinity) awaitEnd(ctx context.Context, mayJoin bool) error {
	for !mayJoin || !af.admits() {
		select {
		case <-af.ended:
			return ErrMoved
		case <-time.After(evictInterval):
		case <-ctx.Done():
			return unavailable(fmt.Errorf("clients are still at the user's previous server: %w", context.Cause(ctx)))
		}
	}
	return ErrMoved
}

// Relocate makes the server verify the next login of the user with this normalised name, even within
// Options.Trust. In a backend with many servers, the user's clients must also log in again.
func (s *Store) Relocate(user string) {
	s.mu.Lock()
	for _, acc := range s.accounts {
		if acc.user == user || acc.loginName == user {
			for _, sess := range acc.sessions {
				sess.EndTrust()
			}
		}
		if acc.user == user {
			acc.forbidRelocation()
		}
	}
	s.mu.Unlock()
	for _, sv := range s.serverList() {
		if sv.placed == nil {
			continue
		}
		if af := sv.placed.current(user); af != nil {
			s.evict(af)
			af.done()
		}
	}
}

// loginTimeout limits the time for finding a user's server and for leaving the previous one.
func (s *placedServers) loginTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if t := s.o.Dialer.CurrentTimeouts().Login; t > 0 {
		return context.WithTimeoutCause(ctx, t, errors.New("no answer in time"))
	}
	return context.WithCancel(ctx)
}
