package imapimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// How often a request is sent if the server refuses it without a reason.
const (
	untilTimeout  = 0 // no limit but unexplainedTimeout: the server may be busy
	fewAttempts   = 3 // for one folder or message, before the import continues with the others
	manyAttempts  = 8 // this takes about 8 minutes, as the pauses grow
	loginAttempts = 2 // a plain NO can mean a wrong password, and further attempts may lock out the user
)

// unexplainedTimeout is the longest time for which a request is repeated if the server refuses it
// without a reason, unless Server.Patience is shorter. The server may be busy.
const unexplainedTimeout = 20 * time.Minute

// A connection is the connection to the server for one account. It reconnects when necessary.
type connection struct {
	server      *Server
	credentials func(context.Context, imap.CapSet) (imapclient.Auth, error) // as Account.Login
	warn        func(format string, args ...any)

	c        *imapclient.Conn // nil: not yet connected
	failing  time.Time        // first failure since the last success, or zero
	pause    time.Duration
	refusals int // refusals without a reason since the last success
}

// run calls f with a connection that is logged in. It repeats the call as long as the server
// reports a temporary problem. If the server gives no reason, maxAttempts applies, which is one of
// the constants above.
func (s *connection) run(ctx context.Context, maxAttempts int, f func(*imapclient.Conn) error) error {
	for {
		err := s.login(ctx)
		if err == nil {
			err = f(s.c)
			if maxAttempts != untilTimeout && ctx.Err() == nil && dropped(err) {
				err = fmt.Errorf("%w: %w", errDropped, err)
			}
		}
		if err == nil {
			s.succeeded()
			return nil
		}
		if err := s.wait(ctx, maxAttempts, err); err != nil {
			return err
		}
	}
}

// errDropped means that the connection has ended during a request for one folder, although the
// login had worked. If this happens again and again, the folder is the cause.
var errDropped = errors.New("the server has ended the connection")

// dropped reports whether err is the end of a connection for which the server gave no reason.
func dropped(err error) bool {
	_, network := errors.AsType[*imapclient.NetworkError](err)
	bye, ended := errors.AsType[*imapclient.ByeError](err)
	return network || ended && !imapclient.Transient(&imapclient.StatusError{Code: bye.Code, Text: bye.Text})
}

// login connects and logs in, unless the connection still works.
func (s *connection) login(ctx context.Context) error {
	if s.c != nil && s.c.Err() == nil {
		return nil
	}
	c, err := s.server.dial(ctx)
	if err != nil {
		return err
	}
	if !c.LoggedIn() {
		auth, err := s.credentials(ctx, c.Caps())
		if err == nil {
			err = c.Login(ctx, auth)
		}
		if err != nil {
			c.Close()
			return &loginError{err}
		}
	}
	s.server.reached.Store(true)
	if err := c.Prepare(ctx, c.EnableForNames()...); err != nil {
		c.Close()
		return err
	}
	s.c = c
	return nil
}

// A loginError means that the login failed.
type loginError struct{ err error }

func (e *loginError) Error() string { return e.err.Error() }
func (e *loginError) Unwrap() error { return e.err }

// LoginRefused reports whether Sync failed because the server refused the login.
func LoginRefused(err error) bool {
	_, ok := errors.AsType[*loginError](err)
	return ok
}

// succeeded resets all counts of failures after a successful request.
func (s *connection) succeeded() {
	s.failing = time.Time{}
	s.pause = 0
	s.refusals = 0
}

// wait pauses after the error err, before the next attempt. It returns an error if no further
// attempt should follow.
func (s *connection) wait(ctx context.Context, maxAttempts int, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	s.failing = cmp.Or(s.failing, time.Now())
	if LoginRefused(err) {
		maxAttempts = loginAttempts
	}
	switch s.server.retry(err) {
	case retryNever:
		return err
	case retryFew:
		s.refusals++
		exhausted := maxAttempts != untilTimeout && s.refusals >= maxAttempts
		if exhausted || s.refusedTooLong() {
			return err
		}
	case retryLong:
		if failing := time.Since(s.failing); failing > s.server.Patience {
			return fmt.Errorf("no request has succeeded for %v: %w", failing.Round(time.Second), err)
		}
	}
	s.warn("%v: retrying in %v", err, s.nextPause())
	return s.rest(ctx)
}

func (s *connection) nextPause() time.Duration {
	return backoff.Next(s.server.Pause, maxPause, s.pause)
}

// refusedTooLong reports whether the time for repeating requests after refusals without a reason is
// over.
func (s *connection) refusedTooLong() bool {
	return !s.failing.IsZero() && time.Since(s.failing) > min(unexplainedTimeout, s.server.Patience)
}

// rest waits for the next pause, which is longer than the previous one.
func (s *connection) rest(ctx context.Context) error {
	s.failing = cmp.Or(s.failing, time.Now())
	s.pause = s.nextPause()
	_ = pause.Sleep(ctx, s.pause)
	return context.Cause(ctx)
}

// close logs out, unless the connection is already lost.
func (s *connection) close(ctx context.Context) {
	if s.c != nil && s.c.Err() == nil {
		_ = s.c.Logout(ctx) // all mail has been transferred
	}
}
