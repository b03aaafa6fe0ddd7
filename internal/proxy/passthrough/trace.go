package passthrough

import (
	"bytes"
	"cmp"
	"context"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

// An observer sees the bytes of a lineConn.
type observer interface {
	received(p []byte)
	sending(p []byte)
}

// Read is called by the buffered reader t.r.
func (t *lineConn) Read(p []byte) (int, error) {
	n, err := t.Conn.Read(p)
	if n > 0 && t.observer != nil {
		t.observer.received(p[:n])
	}
	return n, err
}

func (t *lineConn) Write(p []byte) (int, error) {
	if t.observer != nil {
		t.observer.sending(p)
	}
	return t.Conn.Write(p)
}

// Identity implements tracing.Conn.
func (c *client) Identity() tracing.Identity {
	id := tracing.Identity{Protocol: tracing.Protocol(c.o.Service), Address: c.remote, LoggedIn: c.loggedIn.Load()}
	if id.LoggedIn {
		s := c.session.Load()
		id.User = s.User
		id.Agent = s.Agent
	}
	return id
}

// Label implements tracing.Conn.
func (c *client) Label() (session, peer string) {
	if c.loggedIn.Load() {
		session = c.session.Load().ID
	}
	return session, c.remote.String()
}

// tap returns nil unless the client is traced. A nil Tap ignores the bytes that it is given.
func (c *client) tap() *tracing.Tap { return c.trace.Tap(c.srv.o.Trace, c) }

func (c *client) received(p []byte) {
	tap := c.tap()
	if tap != nil && !c.inLine {
		c.resumeTrace(tap)
	}
	c.inLine = !bytes.HasSuffix(p, []byte("\n"))
	tap.Commands(p)
}

func (c *client) sending(p []byte) { c.tap().Responses(p) }

// resumeTrace lets a trace that began during the connection show it from here on, unless a command
// is in progress. It has no effect on a trace that shows the connection already.
func (c *client) resumeTrace(tap *tracing.Tap) {
	if c.loggedIn.Load() {
		_, between := c.session.Load().betweenCommands()
		if !between {
			return
		}
		c.server.tap().Resume(tracing.Command, tracing.Response)
	}
	tap.Resume(tracing.Command, tracing.Response)
}

// traceEnd shows why the connection has ended.
func (c *client) traceEnd(reason string) {
	tap := c.tap()
	if tap != nil {
		tap.Closed(cmp.Or(reason, context.Cause(c.ctx).Error()))
	}
}

// Identity implements tracing.Conn.
func (s *server) Identity() tracing.Identity {
	c := s.client
	return tracing.Identity{
		Protocol: tracing.Protocol(c.o.Service),
		ToServer: true,
		LoggedIn: c.loggedIn.Load(),
		For:      c.tap(),
	}
}

// Label implements tracing.Conn.
func (s *server) Label() (session, peer string) { return "", s.socket.RemoteAddr().String() }

// tap returns nil for a connection that only asks for the server's features, and for a LocalSession.
func (s *server) tap() *tracing.Tap {
	if s.client == nil {
		return nil
	}
	return s.trace.Tap(s.client.srv.o.Trace, s)
}

func (s *server) received(p []byte) { s.tap().Responses(p) }
func (s *server) sending(p []byte)  { s.tap().Commands(p) }
