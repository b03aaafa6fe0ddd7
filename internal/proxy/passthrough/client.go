package passthrough

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

// A client is the connection of one client.
type client struct {
	*lineConn
	srv    *Server
	o      *ListenerOptions
	conn   *clientconn.Conn
	remote netip.Addr

	// ctx ends when the client must leave. Its cause is the reason.
	ctx      context.Context
	cancel   context.CancelCauseFunc
	work     ending.Work
	stopOnce sync.Once
	session  atomic.Pointer[Session] // set from the login at the user's server on
	loggedIn atomic.Bool             // the login is complete
	trace    tracing.Slot
	inLine   bool // the last input has not ended a line; only for the goroutine that reads

	// These belong to the goroutine of Serve.
	user     string   // of POP3's command USER
	helo     string   // of EHLO
	faults   int      // invalid commands
	attempts int      // logins
	reply    []string // to the current command before the login
	server   *server

	handshakeFailed bool // so the client can read no goodbye
}

// maxFaults limits the invalid commands and failed logins of a connection.
const maxFaults = 10

// errQuit ends a connection without a goodbye.
var errQuit = errors.New("the client has logged out")

const tooManyFaults frontend.Reason = "too many invalid commands or logins"

func (s *Server) open(conn *clientconn.Conn, o *ListenerOptions) *client {
	c := &client{lineConn: newLineConn(conn), srv: s, o: o, conn: conn, remote: frontend.AddressOf(conn)}
	c.observer = c
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	return c
}

func (c *client) Remote() netip.Addr { return c.remote }

var _ ending.Session = (*client)(nil)

func (c *client) Work() *ending.Work        { return &c.work }
func (c *client) Leave(why frontend.Reason) { c.stop(why) }

func (c *client) User() string {
	if s := c.session.Load(); s != nil {
		return s.User
	}
	return ""
}

// stop interrupts the goroutines of the client. If why is a frontend.Reason, Serve then tells it to the client.
func (c *client) stop(why error) {
	c.stopOnce.Do(func() {
		c.cancel(why)
		c.conn.SetReadDeadline(time.Unix(1, 0))
		ending.CloseSoon(c)
	})
}

func (c *client) Close() error {
	c.stop(net.ErrClosed)
	return c.conn.NetConn().Close() // TLS would wait for a client that does not read
}

// Serve talks to the client until its connection has ended.
func (c *client) Serve() {
	defer c.srv.frontend.Exit(c)
	defer c.work.End()
	defer c.conn.Close()
	limit := time.AfterFunc(c.srv.o.LoginTimeout, func() { c.Leave(frontend.NoLogin) })
	c.tap().Connected()
	err := c.beforeLogin()
	limit.Stop()
	canRead := err != errQuit // the client expects a line
	var reason string
	if c.server != nil {
		reason, canRead = c.passData(err)
	}
	c.stop(err)
	defer c.traceEnd(reason)
	if canRead {
		c.sayGoodbye()
	}
}

// sayGoodbye tells the client why its connection ends, if the cause is a frontend.Reason.
func (c *client) sayGoodbye() {
	why, ok := errors.AsType[frontend.Reason](context.Cause(c.ctx))
	if !ok || c.handshakeFailed {
		return
	}
	io.WriteString(c.lineConn, frontend.Goodbye(string(c.o.Service), why))
	if why == frontend.Yield {
		return // its file is needed now
	}
	// If unread input were left, the client would get "connection reset" instead of the goodbye.
	if err := c.conn.CloseWrite(); err == nil {
		c.conn.SetReadDeadline(time.Time{})
		io.Copy(io.Discard, c.conn)
	}
}

// beforeLogin answers the commands of the client until it has logged in.
func (c *client) beforeLogin() error {
	if c.o.ImplicitTLS {
		if err := c.handshake(0); err != nil {
			return err
		}
	}
	p := protocols[c.o.Service]
	if err := p.greet(c); err != nil {
		return err
	}
	for c.server == nil {
		if c.faults > maxFaults {
			return tooManyFaults
		}
		line, err := c.line()
		if err != nil {
			return err
		}
		if c.ctx.Err() != nil { // the line may have been in the buffer
			return context.Cause(c.ctx)
		}
		if err := c.runCommand(p, line); err != nil {
			return err
		}
	}
	return nil
}

// startTLS answers a request for TLS, and begins it.
func (c *client) startTLS(answer string) error {
	unread := c.r.Buffered()
	if err := c.say(answer); err != nil {
		return err
	}
	if err := c.handshake(unread); err != nil {
		return err
	}
	c.r.Reset(c.lineConn)
	c.user, c.helo = "", "" // RFC 2595 §4, RFC 3207 §4.2
	return nil
}

func (c *client) handshake(unread int) error {
	err := c.srv.frontend.StartTLS(c.ctx, string(c.o.Service), c, c.conn, c.srv.o.TLS, unread)
	c.handshakeFailed = err != nil
	return err
}

// offersTLS reports whether the client can begin TLS now.
func (c *client) offersTLS() bool {
	_, on := c.conn.Secure()
	return !on && c.srv.o.TLS != nil
}

// mayLogin reports whether the client may send a password now.
func (c *client) mayLogin() bool {
	_, on := c.conn.Secure()
	return on || c.o.Plaintext(c.remote)
}

// log begins a line about the session. docs/reference/logs.md describes it.
func (c *client) log() *zerolog.Event {
	s := c.session.Load()
	return c.srv.o.Log.Info().
		Str("protocol", string(c.o.Service)).
		Stringer("remote", c.remote).
		Str("user", s.User).
		Str("session", s.ID)
}
