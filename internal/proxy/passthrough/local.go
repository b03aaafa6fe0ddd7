package passthrough

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend"
)

// A LocalService is POP3 or ManageSieve as this node provides it for the users of its store.
type LocalService struct {
	// Capabilities are the lines of the protocol's list that clients see before the login.
	Capabilities []string
	// Autologout is the time for which a session waits for its client.
	Autologout time.Duration
	// Open prepares the session of a verified login. Its error refuses the login as a temporary
	// failure. Serve may never be called, so Open must hold nothing that needs a release.
	Open func(ctx context.Context, login auth.Login, remote netip.Addr) (LocalSession, error)
}

// A LocalSession speaks a protocol with a client whose login has been accepted and answered.
type LocalSession interface {
	// Serve answers commands, and returns nil after the client has logged out. Otherwise it returns
	// the error of conn, or its own. If that is a frontend.Reason, the client gets it as the last
	// line. ctx ends, and conn fails, when the client must leave.
	//
	// A session counts as idle, and may be ended, from the write of an answer to the next read. So
	// Serve should buffer its answers until it has run the commands that it has read.
	Serve(ctx context.Context, conn io.ReadWriter) error
}

// localWelcome has the answers to a successful login to a LocalService.
var localWelcome = map[Service]string{POP3: "+OK Logged in", ManageSieve: `OK "Logged in"`}

// openLocal is logInTo for a Target with a LocalService.
func (c *client) openLocal(ctx context.Context, t *Target) (*server, response, error) {
	ctx, cancel := context.WithTimeout(ctx, c.srv.o.DialTimeout)
	defer cancel()
	session, err := t.Local.Open(ctx, t.Login, c.remote)
	if err != nil {
		return nil, response{}, err
	}
	welcome := response{ok: true, lines: []string{localWelcome[c.o.Service]}}
	return &server{Target: t, local: session}, welcome, nil
}

// serveLocal runs a LocalSession on the client's goroutine, until it has ended.
func (l *link) serveLocal() passEnd {
	c := l.client
	defer c.stop(net.ErrClosed)
	err := l.server.local.Serve(c.ctx, localConn{l})
	_ = l.setFlags(0) // no command is running any more
	if why, ok := errors.AsType[frontend.Reason](err); ok {
		c.stop(why)
	}
	switch {
	case err == nil:
		return passEnd{reason: "logout"}
	case c.ctx.Err() != nil:
		return passEnd{reason: context.Cause(c.ctx).Error()}
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return passEnd{reason: "client disconnected"}
	}
	return passEnd{"failure", err}
}

// A localConn is the client as a LocalSession sees it. The link follows its commands and answers
// like those that it passes to a server.
type localConn struct{ link *link }

// tokenExpired ends a local ManageSieve session as it ends one of IMAP. A backend decides for its own.
const tokenExpired frontend.Reason = "the token has expired, log in again"

// patience returns how long the session may wait for its client, and the reason for its end after that.
func (c localConn) patience() (time.Duration, frontend.Reason) {
	autologout := c.link.server.Local.Autologout
	expires := c.link.Login.Expires
	// A POP3 session sees no new mail, and its client needs QUIT to delete the mail that it has fetched.
	endsWithToken := c.link.Service != POP3 && !expires.IsZero()
	if endsWithToken && time.Until(expires) < autologout {
		return time.Until(expires), tokenExpired
	}
	return autologout, frontend.Timeout
}

func (c localConn) Read(b []byte) (int, error) {
	client := c.link.client
	patience, why := c.patience()
	if patience <= 0 {
		return 0, why
	}
	limit := time.AfterFunc(patience, func() { client.Leave(why) })
	n, err := client.r.Read(b)
	limit.Stop()
	if client.ctx.Err() != nil { // the data may have been in the buffer
		return 0, context.Cause(client.ctx)
	}
	if n == 0 {
		return 0, err
	}
	if err := c.link.noteCommands(b[:n], time.Now()); err != nil {
		return 0, err
	}
	return n, err
}

func (c localConn) Write(b []byte) (int, error) { return c.link.toClient(b) }
