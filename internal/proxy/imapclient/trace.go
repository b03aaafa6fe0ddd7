package imapclient

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

type accountKey struct{}

// ForAccount returns a context for Dial that names the account which the connection will serve. Traces
// of the account's user show such a connection.
func ForAccount(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, accountKey{}, name)
}

// A connTrace connects a Conn with the traces of its node. Any goroutine may use it.
type connTrace struct {
	slot     tracing.Slot
	client   atomic.Pointer[tracing.Tap] // of the operation in progress, if that client is traced
	account  string
	loggedIn atomic.Bool
}

// A tracedConn is a Conn as package tracing sees it.
type tracedConn Conn

// Identity implements tracing.Conn.
func (v *tracedConn) Identity() tracing.Identity {
	return tracing.Identity{
		Protocol: tracing.IMAP,
		ToServer: true,
		LoggedIn: v.trace.loggedIn.Load(),
		Upstream: v.dialer.Upstream,
		User:     v.trace.account,
		For:      v.trace.client.Load(),
	}
}

// Label implements tracing.Conn.
func (v *tracedConn) Label() (session, peer string) {
	if v.socket == nil {
		return "", v.dialer.Addr
	}
	return "", v.socket.RemoteAddr().String()
}

// tap returns the connection's Tap, or nil.
func (c *Conn) tap() *tracing.Tap { return c.trace.slot.Tap(c.dialer.Trace, (*tracedConn)(c)) }

// traceClient attributes the following lines to the client whose command has made ctx, if any.
func (c *Conn) traceClient(ctx context.Context) {
	if c.dialer.Trace.Active() {
		c.trace.client.Store(tracing.AskServer(ctx))
	}
}

// traceCommand is called before a command is written. The trace needs only the start of the first
// command in the buffer.
func (c *Conn) traceCommand() {
	if len(c.w.e.Buf) == 0 {
		c.tap().BeginCommand()
	}
}

// write sends commands to the server, and to the trace.
func (c *Conn) write(p []byte) error {
	c.tap().Commands(p)
	_, err := c.top.Write(p)
	return err
}

// traceResponses passes bytes from the server to the trace. atStart says that they begin a response.
func (c *Conn) traceResponses(p []byte, atStart bool) {
	tap := c.tap()
	if tap == nil {
		return
	}
	if atStart {
		tap.Resume(tracing.Response)
	}
	tap.Responses(p)
}

// traceEnd shows why the connection has ended, or could not be made.
func (c *Conn) traceEnd(err error) {
	tap := c.tap()
	switch {
	case tap == nil:
	case errors.Is(err, ErrClosed):
		tap.Closed("no longer needed")
	default:
		tap.Closed(err.Error())
	}
}
