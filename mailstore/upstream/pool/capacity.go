package pool

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A server whose processes are all in use does not say so. Courier and Cyrus leave new connections
// without a greeting, and Dovecot delays their logins, then refuses them or hangs up. A slow or
// failing server looks the same, so the pool gives up only connections that its clients can do
// without.

const (
	// A greeting is late after minGreetingWait plus lateFactor times the server's fastest greeting.
	minGreetingWait = 500 * time.Millisecond
	lateFactor      = 4
	// lateLogin is longer than the usual delay of a wrong password's refusal, 2 seconds.
	lateLogin = 2500 * time.Millisecond
	// fullMemory is how long late logins count like late greetings, after the server has delayed one.
	fullMemory = time.Minute
	// minPenalty is Dovecot's shortest delay of logins from an address after a wrong password.
	minPenalty = 4 * time.Second
	// penaltyMemory is how long after a wrong password a login may end with such a delay.
	penaltyMemory = time.Minute
	// idleRounds is the number of such periods in which only idle connections are closed.
	idleRounds = 4
	// shedBatch is the number of idle connections that are closed at once, so that the next few
	// logins need not wait.
	shedBatch = 8
	// shedRate limits the searches for spare connections in a second: each visits all accounts.
	shedRate = 10
	// shedPause lets the server's processes end before the next attempt.
	shedPause = 200 * time.Millisecond
)

// errServerFull ends the wait for an additional connection.
var errServerFull = errors.New("server does not serve a further connection in time")

// mayBeFull reports whether err refuses a login for a reason that concerns the whole server.
func mayBeFull(err error) bool {
	if answer := loginAnswer(err); answer != nil {
		return answer.Code == imap.ResponseCodeUnavailable && !atLimit(err)
	}
	return errors.Is(err, errLateHangUp)
}

// errLateHangUp marks a login that the server has delayed, and then ended without an answer.
var errLateHangUp = errors.New("no answer to the login")

// awaitGreeting connects and reads the greeting, and makes room while that is late. additional is
// as in roomPolicy.
func (s *Server) awaitGreeting(ctx context.Context, remote netip.Addr, additional bool) (c *conn.Conn, err error) {
	began := time.Now()
	err = s.relieving(ctx, additional, func(ctx context.Context) error {
		c, err = s.o.Dialer.DialFor(ctx, remote)
		return err
	})
	took := int64(max(time.Since(began), 1))
	fastest := s.fastestGreeting.Load()
	if err == nil && (fastest == 0 || took < fastest) {
		s.fastestGreeting.Store(took)
	}
	return c, err
}

// awaitLogin logs in on c, and makes room if that is late. A wrong password is late too, so at
// first it closes idle connections only once.
func (s *Server) awaitLogin(ctx context.Context, c *conn.Conn, auth conn.Auth, additional bool) error {
	began := time.Now()
	var err error
	if s.full.reached() {
		err = s.relieving(ctx, additional, func(ctx context.Context) error { return c.Login(ctx, auth) })
	} else {
		relief := time.AfterFunc(lateLogin, func() { s.shedIdle() })
		err = c.Login(ctx, auth)
		relief.Stop()
	}
	if conn.LoginRefused(err) {
		s.penalty.note(penaltyMemory)
	}
	if recent(began, lateLogin) {
		return err
	}
	penalized := s.penalty.reached() && !recent(began, minPenalty)
	switch {
	case err == nil && penalized:
		// A full server would have answered earlier, as soon as it had the room of the idle connections.
	case err == nil:
		s.full.note(fullMemory)
	case hungUp(err):
		s.full.note(fullMemory)
		err = fmt.Errorf("%w: %w", errLateHangUp, err)
	}
	return err
}

// relieving calls await, and makes room while that is late. The error is errServerFull if it has
// given up an additional connection.
func (s *Server) relieving(ctx context.Context, additional bool, await func(context.Context) error) error {
	fastest := time.Duration(s.fastestGreeting.Load())
	if fastest == 0 { // no other connection exists yet
		return await(ctx)
	}
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	period := minGreetingWait + lateFactor*fastest
	relief := time.AfterFunc(period, func() {
		if s.relieve(waiting, period, additional) {
			stop()
		}
	})
	defer relief.Stop()
	err := await(waiting)
	if err != nil && waiting.Err() != nil && ctx.Err() == nil {
		return errServerFull
	}
	return err
}

// relieve closes spare connections once in each period, until waiting ends. Watchers lose theirs
// only after idleRounds, and not for an additional connection: for that, relieve returns true
// instead.
func (s *Server) relieve(waiting context.Context, period time.Duration, additional bool) (giveUp bool) {
	for round := 1; waiting.Err() == nil; round++ {
		switch {
		case round <= idleRounds:
			if s.shedIdle() {
				s.logFull()
			}
		case additional:
			return true
		case s.shedding.Allow() && slices.ContainsFunc(spareConnections, s.inUse().closeOne):
			s.logFull()
		}
		_ = pause.Sleep(waiting, period) // the loop ends with waiting
	}
	return false
}

// shedIdle closes some spare idle connections of any users, and reports whether there were any.
func (s *Server) shedIdle() bool {
	if !s.shedding.Allow() {
		return false
	}
	unneeded := func(c *connection) bool { return isSpareIdle(c) && !c.awaitsClient() }
	all := s.inUse()
	closed := 0
	for closed < shedBatch && all.closeOne(unneeded) {
		closed++
	}
	return closed > 0
}

// retryAfterShedding dials once more after shedIdle.
func (s *Server) retryAfterShedding(ctx context.Context, dial func() (*conn.Conn, error)) (*conn.Conn, error) {
	if err := pause.Sleep(ctx, shedPause); err != nil {
		return nil, err
	}
	c, err := dial()
	if err == nil {
		s.logFull()
	}
	return c, err
}

func (s *Server) logFull() {
	if due, before := s.limitLines.Due("full"); due {
		s.o.Log.Warn().Int("and_before", before).Msg("upstream seems to have no room for further connections: spare ones are closed")
	}
}
