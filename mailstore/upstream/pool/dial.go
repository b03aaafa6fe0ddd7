package pool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"time"

	"github.com/emersion/go-imap/v2"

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
