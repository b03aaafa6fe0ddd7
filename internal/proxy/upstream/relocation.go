package upstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/mailbox"
)

// A relocation takes an account with its idle clients to another server of its pool. Commands, logs and the
// manual call this a move (docs/internals/design/pools.md#idle-clients-follow-their-user). This file has the
// departure, relocationarrival.go the way to the next server, relocationcheck.go its examination, and
// relocationtimeout.go the time limit.
//
// Invariant: the account gives up a place only without any connection, and before it asks for the next one.
// No command runs partly at one server and partly at another.
type relocation struct {
	store  *Store
	acc    *userAccount
	pool   *connpool.Relocation
	plan   *ending.Plan // of the first place; it ends the clients that do not stay
	cancel context.CancelFunc
	done   chan struct{} // closed after the account has resumed or closed

	// at is the latest place. It may have been released. Only the relocation's goroutine uses it.
	at *affinity
	// lost is set if the relocation has begun with the loss of the old server, and says why. Then its failure is
	// an urgent end, unless the next server works. Only the relocation's goroutine uses it.
	lost error
	// uncount is not nil while the pool counts the relocation as unfinished. Only the relocation's goroutine uses it.
	uncount func()
	// stay holds back the commands of the idle clients. It is replaced whenever the old server has served
	// them for a while, because slow work has delayed the relocation.
	stay atomic.Pointer[ending.Stay]
	// suspended is set when the account begins to close its connections, and stays set. Logins wait from
	// then on. Store.mu guards it.
	suspended bool
}

// startRelocation reports whether a relocation takes care of an account that must leave af. It starts one if a client
// may stay.
func (s *Store) startRelocation(af *affinity, id mailbox.AccountID, a *connpool.Account, plan *ending.Plan) bool {
	if af.place.Relocator == nil {
		return false
	}
	clients, _ := sortClients(a)
	isWanted := len(clients) > 0 && af.place.Relocator.Relocated()

	s.mu.Lock()
	defer s.mu.Unlock()
	acc := s.accounts[id]
	switch {
	case acc == nil || acc.Account != a:
		return false
	case acc.relocation != nil:
		return true
	case !af.has(a): // it has moved since the caller has found it
		return true
	case !isWanted || acc.mustEnd:
		return false
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &relocation{
		store:  s,
		acc:    acc,
		pool:   connpool.NewRelocation(a, errEvicted),
		plan:   plan,
		cancel: cancel,
		done:   make(chan struct{}),
		at:     af,
	}
	m.stay.Store(ending.NewStay())
	acc.relocation = m
	s.watchers.Go(func() { m.run(ctx) })
	return true
}

// forbidRelocation makes the account's clients end instead of moving. Store.mu is held.
func (acc *userAccount) forbidRelocation() {
	acc.mustEnd = true
	if acc.relocation != nil {
		acc.relocation.cancel()
	}
}

// suspendedRelocation returns the relocation for which logins must wait, or nil. acc may be nil. Store.mu is held.
func (acc *userAccount) suspendedRelocation() *relocation {
	if acc == nil || acc.relocation == nil || !acc.relocation.suspended {
		return nil
	}
	return acc.relocation
}

func (s *Store) suspendedRelocation(id mailbox.AccountID) *relocation {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.accounts[id].suspendedRelocation()
}

// await lets a login wait for the relocation. It returns ErrMoved at its end.
func (m *relocation) await(ctx context.Context) error {
	m.stay.Load().Hurry()
	select {
	case <-m.done:
		return ErrMoved
	case <-ctx.Done():
		return unavailable(fmt.Errorf("the user is moving to another server: %w", context.Cause(ctx)))
	}
}

// sortClients returns the clients of an account that may stay, and those whose credentials cannot move.
// Watches are in neither list: they move along, or end with their credentials.
func sortClients(a *connpool.Account) (relocatable []ending.Session, others []mailbox.CredentialHolder) {
	holders, others := a.SortHolders()
	for _, holder := range holders {
		if client, canStay := holder.(ending.Relocatable); canStay {
			relocatable = append(relocatable, client.AsSession())
		}
	}
	isWatch := func(holder mailbox.CredentialHolder) bool {
		_, isClient := holder.(ending.Holder)
		return !isClient
	}
	return relocatable, slices.DeleteFunc(others, isWatch)
}

func (m *relocation) run(ctx context.Context) {
	s, acc := m.store, m.acc
	defer m.cancel()
	m.setCounted(true)
	defer m.setCounted(false)
	departs := m.prepare(ctx)
	if !departs {
		m.callOff()
		return
	}

	m.setCounted(true)
	s.mu.Lock()
	m.suspended = true
	m.pool.Suspend()
	s.mu.Unlock()
	err := m.travel(ctx)
	if err != nil {
		m.fail(ctx, err)
		return
	}
	m.finish()
	m.stay.Load().End()
	acc.server.o.Log.Debug().Str("user", acc.user).Str("server", m.at.place.Address).
		Msg("idle clients have followed their user to another server")
	if m.at.isLeaving() {
		s.evictAffinity(m.at)
	}
}

// setCounted says whether the relocation waits for a server. If too many do, a drain begins no further one. Other
// waits are no sign of overload, and must not slow it down.
func (m *relocation) setCounted(counted bool) {
	switch {
	case counted && m.uncount == nil:
		m.uncount = m.at.place.Relocator.CountRelocation()
	case !counted && m.uncount != nil:
		m.uncount()
		m.uncount = nil
	}
}

// prepare waits until the idle clients are in the Stay, and the user's other work at the old server has
// ended. It returns false if no client stays, or if the clients must end for another reason.
func (m *relocation) prepare(ctx context.Context) bool {
	af := m.at
	hasPolled := false
	for range pause.Ticks(ctx, ending.CheckInterval) {
		m.lost = af.Held()
		switch {
		case !af.place.Relocator.Relocated():
			return false
		case m.lost != nil:
			m.endBusyClients(lostPlace(m.lost))
			return m.hasStayingClient()
		case af.admits():
			m.setCounted(false)
			m.stay.Swap(ending.NewStay()).End()
			hasPolled = false
			_ = pause.Sleep(ctx, evictInterval) // the loop ends with ctx
			continue
		}

		m.fillPlan()
		m.setCounted(!m.awaitsClients())
		switch {
		case !m.plan.Progress().DoneFor(0):
		case !m.hasStayingClient():
			return false
		case !hasPolled:
			m.pollWatchers(ctx)
			hasPolled = true
		default:
			return true
		}
	}
	return false
}

// fillPlan gives the Plan all work of the account. It passes idle clients on to the Stay.
func (m *relocation) fillPlan() {
	relocatable, others := sortClients(m.acc.Account)
	for _, client := range relocatable {
		m.plan.AddRelocatable(client, m.stay.Load())
	}
	for _, client := range others {
		client.(ending.Holder).EndBy(m.plan)
	}
	for _, resync := range m.store.lastResyncsOf(m.acc) {
		m.plan.Add(resync)
	}
}

// awaitsClients reports whether the Plan has work of clients, including deliveries. A last resync is the
// server's work.
func (m *relocation) awaitsClients() bool {
	return m.plan.Len() > len(m.store.lastResyncsOf(m.acc))
}

// endBusyClients is fillPlan after the loss of the server, when no work can finish.
func (m *relocation) endBusyClients(why *mailbox.Error) {
	holders, others := m.acc.SortHolders()
	for _, holder := range holders {
		client, canStay := holder.(ending.Relocatable)
		if canStay && !m.stay.Load().Add(client.AsSession()) {
			holder.Revoked(why)
		}
	}
	for _, holder := range others {
		holder.Revoked(why)
	}
}

func (m *relocation) hasStayingClient() bool {
	relocatable, _ := sortClients(m.acc.Account)
	return slices.ContainsFunc(relocatable, m.stay.Load().Has)
}

// pollWatchers lets the watchers read the last changes at the old server. At the next one, these would make
// the relocation fail. Only changes that webhooks would miss are worth more than a moment.
func (m *relocation) pollWatchers(ctx context.Context) {
	s := m.store
	ctx, cancel := context.WithTimeout(ctx, ending.GoodbyeTime)
	defer cancel()
	watchers := s.watchersOf(m.acc)
	var polls sync.WaitGroup
	for _, w := range watchers {
		polls.Go(func() { _, _ = w.requestPoll(ctx) })
	}
	polls.Wait()

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range watchers {
		b := w.box
		isNeeded := b.currentWatcher() == w && b.lastResync == nil
		if isNeeded && w.hasUnpublished() && s.hasConsumers() && !s.closing {
			s.startLastResync(b, w, resyncRequest{}, confirmTimeout)
		}
	}
}

func (s *Store) watchersOf(acc *userAccount) (list []*mailboxWatcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sess := range acc.sessions {
		for _, b := range sess.boxes {
			if w := b.currentWatcher(); w != nil {
				list = append(list, w)
			}
		}
	}
	return list
}

// callOff leaves the clients to the eviction of their place, which still has the account.
func (m *relocation) callOff() {
	m.store.mu.Lock()
	m.acc.mustEnd = true
	m.store.mu.Unlock()
	m.finish()
	m.store.evictAffinity(m.at)
	m.stay.Load().Fail()
}

// fail ends the clients as the cause of the relocation would have done, but never urgently if a server is ready
// for their next login. No waiting request gets a connection.
func (m *relocation) fail(ctx context.Context, cause error) {
	s, acc := m.store, m.acc
	if ctx.Err() == nil && !acc.Closed() {
		const text = "idle clients cannot follow their user to another server, and must log in again"
		if due, before := acc.server.lines.Due(text); due {
			acc.server.o.Log.Warn().Err(cause).Str("user", acc.user).Int("and_before", before).Msg(text)
		}
	}

	s.mu.Lock()
	acc.mustEnd = true
	acc.outdated = true
	s.mu.Unlock()
	plan := m.plan
	switch {
	case errors.Is(cause, errOtherServer):
		plan = s.newPlan(ending.PoolMove)
	case m.lost != nil:
		acc.Revoke(lostPlace(m.lost))
	}
	s.evictUntilClosed(acc, plan)
	m.stay.Load().Fail()
	acc.Close()
	m.finish()
}

// finish lets the logins go on that have waited.
func (m *relocation) finish() {
	m.store.mu.Lock()
	defer m.store.mu.Unlock()
	m.acc.relocation = nil
	close(m.done)
}
