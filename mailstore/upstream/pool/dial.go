package pool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// Connect makes a connection outside of any account, within the limits of logins. The caller must
// close it. The errors are those of Login.
func (s *Server) Connect(ctx context.Context, name string, l Login) (*conn.Conn, error) {
	dial := func() (*conn.Conn, error) { return s.connect(ctx, name, l.pool(), &l, false) }
	return s.dialWithRoom(ctx, name, l.Remote, roomPolicy{closeSpare: true}, dial)
}

// connectOnce is connect with credentials that have no TokenSource.
func (s *Server) connectOnce(ctx context.Context, name string, auth conn.Auth, l *Login, additional bool) (*conn.Conn, error) {
	err := s.backoffs.wait(ctx, name)
	if err == nil {
		err = s.limiter.acquire(ctx)
	}
	if err != nil {
		s.turnedAway.Add(1)
		return nil, err
	}
	c, greeted, err := s.dial(ctx, name, auth, l, additional)
	fenced := err != nil && l.Fence != nil && l.Fence.Held() != nil
	s.endAttempt(err, !fenced && serverDown(ctx, greeted, err))
	if greeted && refusesForGood(err) {
		err = &permanentRefusal{err}
	}
	if conn.LoginRefused(err) {
		s.refused.Add(1)
		return nil, err
	}
	if err == nil && s.o.Prepare != nil {
		err = s.o.Prepare(ctx, c)
		if err != nil {
			c.Close()
		}
	}
	if err != nil {
		s.failed.Add(1)
		return nil, unavailable(err)
	}
	s.opened.Add(1)
	return c, nil
}

// endAttempt gives the outcome of an attempt to the limiter, and logs if the server has just gone
// down or come back.
func (s *Server) endAttempt(err error, serversFault bool) {
	if turned := s.limiter.done(err, serversFault); turned && err == nil {
		s.o.Log.Info().Msg("upstream is reached again")
	} else if turned {
		s.o.Log.Warn().Err(err).Msg("upstream cannot be reached")
	}
}

// dial makes a connection and logs in. greeted reports whether the server has sent its greeting.
func (s *Server) dial(
	ctx context.Context,
	name string,
	auth conn.Auth,
	l *Login,
	additional bool,
) (c *conn.Conn, greeted bool, err error) {
	c, err = s.greet(conn.ForAccount(ctx, name), l.Remote, additional)
	if err != nil {
		return nil, false, err
	}
	if l.Fence != nil {
		c.Fence(l.Fence.Held)
	}
	c.Refused = func(e *conn.StatusError) { s.backoffs.refused(name, e) }
	c.Odd = func(response string) {
		if due, _ := s.oddLines.Due(response); due {
			s.o.Log.Warn().Str("user", name).Str("response", response).Msg("upstream has sent an invalid response, which is ignored")
		}
	}
	err = s.forwardAddress(ctx, c, l.Remote)
	if err == nil {
		err = s.awaitLogin(ctx, c, auth, additional)
	}
	if err != nil {
		if c.IsDovecot() && (errors.Is(err, io.ErrUnexpectedEOF) || conn.CodeOf(err) == imap.ResponseCodeUnavailable) {
			err = fmt.Errorf("%w (Dovecot also does this if its userdb lacks the user %q)", err, name)
		}
		c.Close()
		return nil, true, err
	}
	return c, true, nil
}

// forwardAddress sends the client's address to the server before the login: always if
// Options.Forward is set, otherwise only to Dovecot. Dovecot delays logins from an address after
// wrong passwords, and believes forwarded addresses from trusted networks. Other servers would
// ignore it.
func (s *Server) forwardAddress(ctx context.Context, c *conn.Conn, remote netip.Addr) error {
	if !s.o.Forward && !c.IsDovecot() || !remote.IsValid() || !c.Caps().Has(imap.CapID) {
		return nil
	}
	err := c.Do(ctx, &conn.ID{Fields: [][2]string{{"x-originating-ip", remote.Unmap().String()}}})
	if c.Err() == nil {
		return nil // a refusal of ID is harmless
	}
	return err
}

// serverDown reports whether err concerns the server as a whole. A server that answers a login is
// up, even if the answer is UNAVAILABLE: a proxy answers this if it cannot reach the server with
// this user's mail, while other users can log in. So after the greeting, only a broken connection
// counts, and none that the server has closed: Dovecot does so for a user whom its userdb lacks.
func serverDown(ctx context.Context, greeted bool, err error) bool {
	if err == nil || err == errPerAddress || err == errServerFull || ctx.Err() != nil {
		return false // the client gave up, or the server limits connections
	}
	if end, ok := ctx.Deadline(); ok && !time.Now().Before(end) {
		return false // a dialer may see the deadline earlier than ctx
	}
	_, answered := errors.AsType[*conn.StatusError](err)
	_, broken := errors.AsType[*conn.NetworkError](err)
	return !answered && (!greeted || broken && !errors.Is(err, io.ErrUnexpectedEOF))
}

// A dialLimiter limits the rate of new connections to a server. While the server is down, it allows
// only an occasional connection, which shows whether the server is back.
//
// It does not use rate.Limiter, which gives a cancelled turn back only if no later one is reserved.
// In a reconnect storm, clients that give up would then keep delaying the others.
type dialLimiter struct {
	o        *Options
	mu       sync.Mutex
	next     time.Time // when the next connection would be due without bursts
	failures int       // in a row
	retryAt  time.Time // end of the back-off
	probing  bool      // one connection is finding out whether the server is back
}

var (
	errDown = errors.New("server could not be reached a moment ago, and the next attempt is not due yet")
	errBusy = errors.New("too many logins at once")
)

// acquire waits until the caller may connect. If it returns nil, the caller must report the outcome
// to done.
func (g *dialLimiter) acquire(ctx context.Context) error {
	d, err := g.reserve(time.Now())
	if err != nil || d <= 0 {
		return err
	}
	err = pause.Sleep(ctx, d)
	if err != nil {
		g.mu.Lock()
		g.next = g.next.Add(-g.o.LoginInterval) // the turn is free for the next caller
		g.mu.Unlock()
		g.done(err, false)
	}
	return err
}

// reserve returns the time for which the caller must wait.
func (g *dialLimiter) reserve(now time.Time) (time.Duration, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.failures > 0 && (g.probing || now.Before(g.retryAt)) {
		return 0, unavailable(errDown)
	}
	d := time.Duration(0)
	if interval := g.o.LoginInterval; interval > 0 {
		if g.next.Before(now) {
			g.next = now
		}
		d = g.next.Sub(now) - time.Duration(max(g.o.LoginBurst, 1)-1)*interval
		if d > 0 {
			d += rand.N(interval) // a random delay, since other nodes may connect at the same time
		}
		if d > g.o.LoginWait {
			return 0, unavailable(errBusy)
		}
		g.next = g.next.Add(interval)
	}
	g.probing = g.failures > 0
	return d, nil
}

// down reports whether the last attempt failed.
func (g *dialLimiter) down() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.failures > 0
}

// attempt reports whether the caller may find out now if the server can be reached. The caller must
// then report the outcome to done.
func (g *dialLimiter) attempt() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.probing || g.failures > 0 && time.Now().Before(g.retryAt) {
		return false
	}
	g.probing = true
	return true
}

// done records the outcome of an attempt. A fault of the server begins a back-off; other errors
// say nothing about the server. done returns true if the server has just gone down or come back.
func (g *dialLimiter) done(err error, serversFault bool) (turned bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.probing = false
	switch {
	case err == nil:
		turned = g.failures > 0
		g.failures = 0
	case serversFault:
		g.retryAt = time.Now().Add(g.o.Backoff(g.failures))
		turned = g.failures == 0
		g.failures++
	}
	return turned
}
