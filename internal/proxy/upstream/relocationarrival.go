package upstream

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/ending"
)

// travel tries the servers that the pool names, until the suspended account has resumed at one.
func (m *relocation) travel(ctx context.Context) error {
	timeout := m.newTimeout()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	m.store.watchers.Go(func() { timeout.enforce(ctx, cancel) })
	if err := m.vacate(ctx); err != nil {
		return err
	}
	m.store.endGeneration(m.acc)

	o := m.acc.server.o.Current()
	var failure error // of the last attempt
	for failures := 1; ; failures++ {
		m.setCounted(false) // Next waits for other nodes, and for the director's pause
		place, err := m.at.place.Relocator.Next(ctx)
		if err != nil {
			return err
		}
		m.setCounted(true)
		if failure != nil && timeout.hasPassed() && place.sameServer(&m.at.place) {
			place.release()
			return errors.Join(errRelocationTimeout, failure)
		}
		failure = m.arrive(ctx, place)
		if failure == nil || errors.Is(failure, errOtherServer) || m.acc.Closed() {
			return failure
		}

		m.pool.Suspend()
		err = m.vacate(ctx)
		place.Relocator.Arrived(ctx, failure)
		if err != nil {
			return errors.Join(err, failure)
		}
		if err := pause.Sleep(ctx, backoff.Delay(o.BackoffMin, o.BackoffMax, failures)); err != nil {
			return errors.Join(err, failure)
		}
	}
}

// vacate waits for the end of the suspended account's connections, which releases its place. It also waits
// for the clients that do not stay, whose commands must not continue at the next server.
func (m *relocation) vacate(ctx context.Context) error {
	began := time.Now()
	for range pause.Ticks(ctx, ending.CheckInterval) {
		isVacant := m.pool.Vacate()
		if isVacant && !m.hasLeavingClient() {
			m.renewHints()
			return nil
		}
		isLost := m.at.Held() != nil
		waited := time.Since(began)
		if isLost || waited >= evictInterval {
			m.failRequests()
		}
		if isLost || waited >= answerTime(m.acc.Account, m.plan) {
			m.pool.Abort()
		}
	}
	return context.Cause(ctx)
}

// failRequests ends the waits of the clients that do not stay.
func (m *relocation) failRequests() {
	m.pool.FailRequests()
	for _, w := range m.store.watchersOf(m.acc) {
		w.failCallers(errEvicted)
	}
}

// renewHints repeats the hints that no server has served, so that the account's next login goes before
// those of users without new mail. The suspension has forgotten all hints.
func (m *relocation) renewHints() {
	for _, w := range m.store.watchersOf(m.acc) {
		if w.hasUnservedHint() {
			w.box.session.Hint()
		}
	}
}

// hasLeavingClient reports whether a client is still connected although it does not stay. One that has logged
// in just before the suspension is told to leave now.
func (m *relocation) hasLeavingClient() bool {
	relocatable, _ := sortClients(m.acc.Account)
	leaving := slices.DeleteFunc(relocatable, m.stay.Load().Has)
	for _, client := range leaving {
		client.Leave(ending.Moved)
	}
	return len(leaving) > 0
}

// arrive gives the account a place, logs in there with each credential, and resumes the account. It takes over
// the release of the place.
func (m *relocation) arrive(ctx context.Context, place Place) error {
	s, acc := m.store, m.acc
	af, err := m.enter(ctx, place)
	if err != nil {
		return err
	}
	s.mu.Lock()
	acc.affinity = af
	sessions := slices.Clone(acc.sessions)
	s.mu.Unlock()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(af.allowed, cancel)()
	for _, sess := range sessions {
		err := m.examine(ctx, sess)
		if err != nil && sess.Credential.Valid() { // a refusal ends only the credential's own clients
			return err
		}
	}
	place.Relocator.Arrived(ctx, nil)
	if err := af.Held(); err != nil {
		return err
	}
	for _, sess := range sessions {
		s.reloadTrackers(sess)
	}
	return m.pool.Resume()
}

// enter makes a place the account's server.
func (m *relocation) enter(ctx context.Context, place Place) (*affinity, error) {
	servers := m.at.of
	if err := servers.complete(&place); err != nil {
		return nil, err
	}
	af, err := m.store.attach(ctx, servers, m.at.user, place)
	if err != nil {
		return nil, err
	}
	defer af.done()
	a := m.acc.Account
	af.add(a)
	if err := m.pool.Enter(af.server.Server, af, func() { af.remove(a) }); err != nil {
		af.remove(a)
		return nil, err
	}
	m.at = af
	return af, nil
}
