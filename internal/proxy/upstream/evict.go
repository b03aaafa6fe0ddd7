package upstream

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/mailbox"
)

// Clients leave a server by a planned end, after a reload or a move. Their account then closes with the last
// logout, like any other. Within a pool, the account may instead move with its idle clients (relocation.go).

// evictInterval is the time between the steps of an eviction.
const evictInterval = time.Second

// errEvicted is for a client whose login has ended after the last step of an eviction.
var errEvicted = &mailbox.Error{Kind: mailbox.Unavailable, Op: "use the user's server", Text: string(ending.Moved)}

// repeatEviction calls step now and then at intervals, since another login may just have succeeded.
func repeatEviction(step func() (done bool)) {
	done := step()
	if !done {
		time.AfterFunc(evictInterval, func() { repeatEviction(step) })
	}
}

func (s *Store) newPlan(cause ending.Cause) *ending.Plan {
	o := ending.Options{Reason: ending.Moved, Log: s.o.Log}
	if s.o.Grace != nil {
		o.Grace = s.o.Grace()
	}
	return ending.NewPlan(cause, o)
}

// answerTime returns how long a server that an account leaves may take to answer the last commands. Dovecot
// starts a process for a hibernated session, and that works on the mailbox even if the connection has
// closed meanwhile. In a pool, the loss of the place ends the wait after five seconds.
func answerTime(a *connpool.Account, plan *ending.Plan) time.Duration {
	if plan.Urgent() {
		return evictInterval
	}
	return max(a.CheckTimeout(), evictInterval)
}

// evictAccount adds the clients of an account to a planned end. After its end, only commands without a client can
// keep the account open, so it closes the connections when patience has passed.
func (s *Store) evictAccount(id mailbox.AccountID, a *connpool.Account, plan *ending.Plan, patience time.Duration) {
	for _, holder := range a.Holders() {
		if client, canFinish := holder.(ending.Holder); canFinish {
			client.EndBy(plan)
		}
	}
	if acc := s.account(id); acc != nil && acc.Account == a {
		s.closeAccount(acc) // if it is only kept for the next login
		for _, resync := range s.lastResyncsOf(acc) {
			plan.Add(resync)
		}
	}
	if s.o.LogOut != nil {
		s.o.LogOut(id)
	}
	if plan.Progress().DoneFor(patience) {
		a.Revoke(errEvicted)
		a.Close()
	}
}

// evictOutdated evicts the open accounts that match, each by its own Plan. It returns their number.
func (s *Store) evictOutdated(match func(*userAccount) bool) (open int) {
	var found []*userAccount
	s.mu.Lock()
	for _, acc := range s.accounts {
		if !match(acc) {
			continue
		}
		open++
		if !acc.outdated {
			acc.outdated = true
			acc.forbidRelocation()
			found = append(found, acc)
		}
	}
	s.mu.Unlock()
	for _, acc := range found {
		s.evictUntilClosed(acc, s.newPlan(ending.Reload))
	}
	return open
}

// evictUntilClosed repeats evictAccount while the account is open.
func (s *Store) evictUntilClosed(acc *userAccount, plan *ending.Plan) {
	repeatEviction(func() (done bool) {
		if s.account(acc.id) != acc {
			return true
		}
		s.evictAccount(acc.id, acc.Account, plan, evictInterval)
		return false
	})
}

// retire closes a server that SetServers has removed, when its last client has left.
func (s *Store) retire(sv *server) {
	began := time.Now()
	repeatEviction(func() (done bool) {
		open := s.evictOutdated(func(acc *userAccount) bool { return acc.server == sv })
		relayed := s.relays.Load().find(func(session *relayedSession) bool { return session.server == sv })
		awaitsLogins := time.Since(began) < evictInterval
		inUse := open > 0 || len(relayed) > 0 || awaitsLogins
		if inUse && s.Ready(context.Background()) == nil {
			return false
		}
		sv.close()
		return true
	})
}

// awaitMove waits until the clients of an account have left the server on which it was before a call of
// SetServers.
func (s *Store) awaitMove(ctx context.Context, id mailbox.AccountID, to *server) error {
	for {
		s.mu.Lock()
		acc := s.accounts[id]
		usable := acc == nil || acc.server == to && !acc.outdated
		s.mu.Unlock()
		if usable {
			return nil
		}
		select {
		case <-acc.dropped:
		case <-ctx.Done():
			return unavailable(fmt.Errorf("clients are still at the user's previous server: %w", context.Cause(ctx)))
		}
	}
}

// watchPlace ends the affinity when its place demands this.
func (s *Store) watchPlace(af *affinity) {
	if af.place.Leave == nil && af.place.Lost == nil {
		return
	}
	s.watchers.Go(func() {
		select {
		case <-af.ended:
			return
		case <-af.place.Leave:
			s.evict(af)
		case <-af.place.Lost:
		}
		select {
		case <-af.ended:
		case <-af.place.Lost:
			af.forbid()
			s.evict(af)
		}
	})
}

// evict makes all clients leave the user's server. Further calls apply news of the place at once.
func (s *Store) evict(af *affinity) {
	first := af.ownPlan.CompareAndSwap(nil, s.newPlan(ending.BackendMove))
	if first {
		repeatEviction(func() (done bool) { return s.evictAffinity(af) })
	} else {
		s.evictAffinity(af)
	}
}

// evictAffinity is one step of evict.
func (s *Store) evictAffinity(af *affinity) (done bool) {
	select {
	case <-af.ended:
		return true
	default:
	}
	if af.admits() {
		return false
	}
	plan := cmp.Or(af.place.Notice.Plan(), af.ownPlan.Load())
	af.of.mu.Lock()
	accounts := slices.Clone(af.accounts)
	af.of.mu.Unlock()
	for _, a := range accounts {
		id := AccountID(af.of.o.Name, a.Name())
		if s.startRelocation(af, id, a, plan) {
			continue
		}
		if af.allowed.Err() != nil {
			a.Revoke(lostPlace(af.Held())) // relayed sessions follow af.allowed
			a.Close()
		}
		for _, session := range s.relays.Load().sessionsOf(id) {
			if session.pinned == a && af.allowed.Err() == nil {
				session.endBy(plan)
			}
		}
		if s.o.Moving != nil && af.place.Notice == nil { // otherwise they have their own
			s.o.Moving(id, plan)
		}
		patience := evictInterval
		if af.place.Notice.Plan() != nil && a.Closed() { // its connections only wait for their last answers
			patience = answerTime(a, plan)
		}
		s.evictAccount(id, a, plan, patience)
	}
	return false
}

// lostPlace returns the reason for the urgent end of the clients at a place. why may be nil.
func lostPlace(why error) *mailbox.Error {
	text := "this node may no longer use the user's server"
	if why != nil {
		text = why.Error()
	}
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "use the user's server", Text: text}
}
