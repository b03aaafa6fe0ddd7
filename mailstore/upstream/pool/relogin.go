package pool

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/backoff"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A direct connection outlives a change of its password, until the server ends it. Clients of the
// pool get no more than that: when the server has ended a connection, or a credential has none,
// the client's own password or token must log in again. A master user opens only further
// connections.

// requireLogin makes cr log in again before it gets another connection. account.mu is held.
func (cr *Credential) requireLogin() {
	cr.generation++
	cr.accepted = time.Time{}
	cr.account.closeIdle(cr.ownsIdle)
	cr.account.scheduleMaintenance()
}

// checkLoggedIn reports whether cr is logged in. It notices a connection that the server has
// closed, but does not ask the server. account.mu is held.
func (cr *Credential) checkLoggedIn() bool {
	for _, c := range cr.account.connections {
		if c.credential != cr || c.generation != cr.generation {
			continue
		}
		if broken(c.Err()) || c.HungUp() {
			cr.account.noteBreak(c)
			return false
		}
		if c.Err() == nil {
			return true
		}
	}
	return false
}

// Check implements mailbox.Credential.
func (cr *Credential) Check(ctx context.Context) {
	a := cr.account
	a.mu.Lock()
	due := cr.err() == nil && !cr.checkLoggedIn() && !time.Now().Before(cr.retryAt)
	a.mu.Unlock()
	if !due {
		return
	}
	c, err := cr.logInAgain(ctx, roomPolicy{closeSpare: true})
	if err != nil {
		return // the clients were told of a refusal, and commands report other errors
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.putBack(c)
}

// errLoggedIn means that another goroutine has just logged the credential in again. The caller may
// be able to use that connection.
var errLoggedIn = errors.New("the credential is logged in again")

// connect makes a connection for cr. It is the caller's until putBack.
func (cr *Credential) connect(ctx context.Context, room roomPolicy) (*connection, error) {
	a := cr.account
	a.mu.Lock()
	loggedIn := cr.checkLoggedIn()
	login := cr.login
	asMaster := login.Pool != nil && !login.Verified && !login.Acting && !cr.masterRefused
	a.mu.Unlock()
	if !loggedIn {
		return cr.logInAgain(ctx, room)
	}
	room.additional = true
	if asMaster {
		c, err := cr.dial(ctx, (*Login).pool, room)
		if !isPermanent(err) {
			return c, err
		}
		// The user may be disabled, or the master's password wrong. The client's own login decides.
		a.server.o.Log.Warn().Err(err).Str("user", a.name).
			Msg("upstream refuses the master user: connections use the client's own credentials")
		a.mu.Lock()
		cr.masterRefused = true
		a.mu.Unlock()
	}
	return cr.dialOwn(ctx, room)
}

// logInAgain lets the lookup and the server verify cr, and returns the new connection. It is the
// caller's until putBack.
func (cr *Credential) logInAgain(ctx context.Context, room roomPolicy) (*connection, error) {
	if err := cr.lockLogin(ctx); err != nil {
		return nil, err
	}
	defer cr.unlockLogin()
	a := cr.account
	a.mu.Lock()
	loggedIn := cr.checkLoggedIn()
	a.mu.Unlock()
	if loggedIn {
		return nil, errLoggedIn
	}

	// Clients continue while the lookup is down. maintain asks it again.
	if err := cr.askVerifier(ctx); err != nil && !errors.Is(err, errVerifier) {
		return nil, err
	}
	c, err := cr.dialOwn(ctx, room)

	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case ctx.Err() != nil, a.server.limiter.down(): // the limiter spaces out the attempts for all users
	case err != nil:
		cr.failures++
		cr.postpone(err, a.server.retryDelay(err, cr.failures))
	case !cr.lookupPending:
		cr.resetFailures()
	}
	return c, err
}

func (cr *Credential) lockLogin(ctx context.Context) error {
	select {
	case cr.loggingIn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (cr *Credential) unlockLogin() { <-cr.loggingIn }

// resetFailures ends the pauses between attempts to log in. account.mu is held.
func (cr *Credential) resetFailures() {
	cr.failures = 0
	cr.lastFailure = nil
	cr.retryAt = time.Time{}
}

// postpone delays the next attempt that no command waits for. account.mu is held.
func (cr *Credential) postpone(cause error, d time.Duration) {
	cr.lastFailure = cause
	cr.retryAt = time.Now().Add(d)
}

// maxRefusalDelay limits the pause after temporary refusals that the server may count as failed
// logins.
const maxRefusalDelay = time.Minute

// retryDelay returns the pause after a number of consecutive failures, the last of which is err.
func (s *Server) retryDelay(err error, failures int) time.Duration {
	_, answered := errors.AsType[*conn.StatusError](err)
	switch {
	case atLimit(err):
		return s.retestInterval()
	case answered && !temporaryCode(conn.CodeOf(err)):
		return backoff.Delay(keepInterval, maxRefusalDelay, failures)
	}
	return s.o.Backoff(failures - 1)
}

// dialOwn makes a connection with the client's own credentials, and revokes them after a refusal.
func (cr *Credential) dialOwn(ctx context.Context, room roomPolicy) (*connection, error) {
	c, err := cr.dial(ctx, (*Login).own, room)
	if isPermanent(err) {
		cr.revoke(err)
	}
	return c, err
}

// dial makes a connection with the credentials that auth picks from the latest login.
func (cr *Credential) dial(ctx context.Context, auth func(*Login) conn.Auth, room roomPolicy) (*connection, error) {
	a := cr.account
	a.mu.Lock()
	login, generation, err := cr.login, cr.generation, cr.err()
	a.mu.Unlock()
	if err != nil {
		return nil, err
	}
	c, err := a.server.dialWithRoom(ctx, a.name, login.Remote, room, func() (*conn.Conn, error) {
		return a.server.connect(ctx, a.name, auth(&login), &login, room.additional)
	})
	if err != nil {
		return nil, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := cr.err(); err != nil {
		c.Close()
		return nil, err
	}
	return cr.add(c, generation), nil
}

// errVerifier means that a Verifier has given no answer.
var errVerifier = errors.New("the login cannot be verified again")

// askVerifier returns nil if the login has no Verifier, or if that accepts it. A refusal revokes
// cr.
func (cr *Credential) askVerifier(ctx context.Context) error {
	a := cr.account
	a.mu.Lock()
	verifier := cr.login.Verifier
	a.mu.Unlock()
	if verifier == nil {
		return nil
	}
	accepted, err := verifier.Accepts(ctx)
	if err == nil && !accepted {
		refusal := unavailable(errors.New("the lookup refuses the login"))
		cr.revoke(refusal)
		return refusal
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	cr.lookupPending = err != nil
	if err == nil {
		return nil
	}
	err = unavailable(fmt.Errorf("%w: %w", errVerifier, err))
	cr.postpone(err, a.server.o.BackoffMax)
	a.scheduleMaintenance()
	return err
}

// Distrust makes the server verify all credentials again, and replaces the connections.
func (a *Account) Distrust() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, cr := range a.credentials {
		cr.requireLogin()
	}
}

// OnRefused reports that a login with auth was refused. If the account has this credential, it
// verifies it again: the refusal may concern only the address of the new client.
func (a *Account) OnRefused(auth conn.Auth) { a.OnRevoked(newFingerprint(auth)) }

// OnRevoked verifies the credential with this fingerprint again, in the background.
func (a *Account) OnRevoked(f Fingerprint) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, cr := range a.credentials {
		if f.matches(cr) {
			cr.requireLogin()
			cr.startMaintenance()
		}
	}
}
