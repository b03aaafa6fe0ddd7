package connpool

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
)

// A Relocation takes an account with its credentials to another server of the same storage. Its steps are
// Suspend, Vacate, Enter, Arrive for each credential, and Resume. If the server is of no use, they begin
// again. Other requests wait from Suspend until Resume, or until the account is closed.
//
// Invariant: the account's server changes only while it has no connection, lease, dial or LOGOUT.
type Relocation struct {
	account *Account
	reason  *mailbox.Error // for the clients that cannot come along
	queue   waitClock      // for the node's own limits of logins
	logins  waitClock      // for the server's greeting, and its answer to a login
}

// NewRelocation returns a Relocation that has not begun. Clients that cannot come along end with the reason.
func NewRelocation(a *Account, reason *mailbox.Error) *Relocation {
	return &Relocation{account: a, reason: reason}
}

// SortHolders is Holders, divided by whether their credentials can log in at another server.
func (a *Account) SortHolders() (movable, others []mailbox.CredentialHolder) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, cr := range a.credentials {
		if cr.canMove() {
			movable = append(movable, cr.holders...)
		} else {
			others = append(others, cr.holders...)
		}
	}
	return movable, others
}

// canMove is false for a client's token, which may have expired, and for a refused password. account.mu
// is held.
func (cr *Credential) canMove() bool {
	mechanism, _, _ := cr.login.Auth.SASL()
	lasts := mechanism == "PLAIN" || cr.login.Auth.Source() != nil
	return lasts && cr.account.scheduler.StatusOf(cr.id).Obstacle != scheduler.Refused
}

// Suspend begins to close all connections with LOGOUT. Credentials end if they have no clients, or cannot
// move. The server no longer finds the account by its name.
func (m *Relocation) Suspend() {
	a := m.account
	s := a.lockServer()
	defer s.mu.Unlock()
	if s.accounts[a.name] == a {
		delete(s.accounts, a.name)
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.relocation = m
	a.step(scheduler.Suspended{})
	for _, cr := range slices.Clone(a.credentials) {
		cr.accepted = time.Time{}
		if len(cr.holders) == 0 || !cr.canMove() {
			cr.end(m.reason)
		}
	}
}

// FailRequests fails all waiting requests but those of watchers.
func (m *Relocation) FailRequests() {
	a := m.account
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range slices.Clone(a.tickets) {
		if !t.request.Kind.Watches() {
			t.finish(nil, unavailable(m.reason))
			a.step(scheduler.Canceled{Credential: t.credential.id, Request: t.request.ID})
		}
	}
}

// Abort interrupts the leases and dials.
func (m *Relocation) Abort() {
	a := m.account
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, d := range a.dials {
		d.cancel()
	}
	a.closeLeased()
}

// Vacate reports whether the account has nothing left at its server. If so, it calls the function of OnEnd
// or Enter, once.
func (m *Relocation) Vacate() bool {
	a := m.account
	a.mu.Lock()
	ended := a.ended
	vacant := len(a.connections)+len(a.leases)+len(a.dials)+a.leaving == 0
	if vacant {
		a.ended = func() {} // OnEnd must go on failing
	}
	a.mu.Unlock()
	if vacant && ended != nil {
		ended()
	}
	return vacant
}

// Enter gives a vacant account its next server. Without an error, ended is as in OnEnd.
func (m *Relocation) Enter(to *Server, fence Fence, ended func()) error {
	a := m.account
	from := a.lockServer()
	defer from.mu.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return a.errClosed()
	}
	a.at.Store(to)
	a.ended = ended
	a.limit = FoundLimit{}
	for _, cr := range a.credentials {
		cr.login.Fence = fence
		cr.masterRefused = false
		cr.lastFailure = nil
		cr.lost++
	}
	return nil
}

// Arrive logs in with the client's own secret, and runs f on the connection. The login yields to those of
// clients until awaited is closed. A refusal ends the credential, and so does a limit that the account's
// other credentials have reached.
func (m *Relocation) Arrive(ctx context.Context, s Session, awaited <-chan struct{}, f func(*imapclient.Conn) error) error {
	l, err := s.arrive(ctx, awaited)
	for errors.Is(err, errBusy) { // only the node's own queue is full
		m.queue.enter()
		_ = pause.Sleep(ctx, firstBusyPause) // the next attempt notices the end of ctx
		m.queue.leave()
		l, err = s.arrive(ctx, awaited)
	}
	if err != nil {
		m.noteFailure(s.Credential, err)
		return err
	}
	defer l.Release()
	return f(l.Conn)
}

// noteFailure ends a credential if another attempt would fail too, and keep the others waiting.
func (m *Relocation) noteFailure(cr *Credential, err error) {
	a := m.account
	scope := loginVerdict(err).Scope
	isSurplus := scope == refusal.Connections && a.countOpen(time.Now()) > 0
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case imapclient.LoginRefused(err), scope == refusal.PostLogin: // a retry could also lock the user out
		cr.revoke(err)
	case isSurplus:
		cr.dismiss()
	}
}

func (s Session) arrive(ctx context.Context, awaited <-chan struct{}) (*Lease, error) {
	t := s.Request(scheduler.Request{Kind: scheduler.Resync, Background: !isClosed(awaited), Arrival: true})
	select {
	case <-awaited:
		t.Hurry()
	case <-t.Ready():
	case <-ctx.Done():
	}
	return t.Await(ctx)
}

// Queued returns how long the logins of the Relocation have waited for the node's own limits so far.
func (m *Relocation) Queued() time.Duration { return m.queue.total() }

// LoggingIn reports whether a login of the Relocation waits for the server. Such a wait has a timeout.
func (m *Relocation) LoggingIn() bool { return m.logins.isRunning() }

// Resume makes the account its server's account of this name, and serves the requests that have waited.
func (m *Relocation) Resume() error {
	a := m.account
	s := a.lockServer()
	defer s.mu.Unlock()
	// It belongs to a login that the relocation has overtaken, and has no client yet.
	if other := s.accounts[a.name]; other != nil {
		other.Revoke(m.reason)
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if s.closed || a.closed {
		return a.errClosed()
	}
	s.accounts[a.name] = a
	a.relocation = nil
	a.step(scheduler.Resumed{})
	return nil
}
