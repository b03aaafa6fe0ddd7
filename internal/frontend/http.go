package frontend

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/starling-mail/starling/internal/network/clientconn"
)

// HTTP puts a Frontend of its own before the listener of an http.Server.
func HTTP(ln net.Listener, protocol string, o Options) net.Listener {
	return &httpListener{Listener: ln, frontend: New(nil, o), protocol: protocol}
}

// TrackHTTP is the ConnState of an http.Server behind a Frontend whose clients yield. It lets idle connections yield first.
func TrackHTTP(nc net.Conn, state http.ConnState) {
	c, ok := nc.(*httpConn)
	if ok && (state == http.StateActive || state == http.StateIdle) {
		c.frontend.SetLoggingIn(c, state == http.StateActive)
	}
}

// YieldFirst makes a connection of a listener of HTTP the next to yield, although it has a request.
func YieldFirst(nc net.Conn) {
	c, ok := nc.(*httpConn)
	if ok {
		c.frontend.SetLoggingIn(c, false)
	}
}

// requestGrace is how long a trusted client may take for its request before it yields.
const requestGrace = 100 * time.Millisecond

// awaitRoom returns when the Frontend has room, or no client that could yield. Meanwhile a burst of
// connections waits in the listen queue, and none of them is lost.
func (f *Frontend) awaitRoom() {
	for {
		yielded, wait := f.yieldAfterGrace()
		disconnect(yielded)
		if wait <= 0 {
			return
		}
		select {
		case <-f.exited:
		case <-time.After(wait):
		}
	}
}

// yieldAfterGrace lets a client of a full Frontend yield, or returns the rest of its requestGrace.
// Both happen under one lock, because each request changes which client is next.
func (f *Frontend) yieldAfterGrace() (yielded []*unauthenticatedClient, wait time.Duration) {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	if f.counted() < f.limits.Load().Connections || f.countUnauthenticated() == 0 {
		return nil, 0
	}
	wait = requestGrace - time.Since(f.nextToYield().arrived)
	if wait > 0 {
		return nil, wait
	}
	return []*unauthenticatedClient{f.yieldOldest(Full)}, 0
}

type httpListener struct {
	net.Listener
	frontend *Frontend
	protocol string
}

func (l *httpListener) Accept() (net.Conn, error) {
	for {
		nc, err := l.frontend.next(l.frontend.closing, l.Listener, l.protocol)
		if err != nil {
			return nil, err
		}
		if l.frontend.o.Yielding && l.frontend.trusts(AddressOf(nc)) {
			l.frontend.awaitRoom()
		}
		c := l.admit(nc)
		if c != nil {
			return c.(*httpConn), nil
		}
	}
}

// admit returns nil if the connection is refused. It does not wait, since there is no PROXY header.
func (l *httpListener) admit(nc net.Conn) Client {
	l.frontend.addArrival() // it cannot fail: this Frontend is never shut down
	defer l.frontend.open.Done()
	open := func(*clientconn.Conn) Client { return &httpConn{nc, l.frontend, l.protocol} }
	return l.frontend.enter(directConn(nc, new(clientconn.Options)), &Listener{Protocol: l.protocol}, open)
}

// An httpConn is served by net/http, and never drained.
type httpConn struct {
	net.Conn
	frontend *Frontend
	protocol string
}

func (c *httpConn) Serve()             {}
func (c *httpConn) Remote() netip.Addr { return AddressOf(c) }

// Leave closes the connection. With TLS this could wait for the client, so it closes the socket first.
func (c *httpConn) Leave(Reason) {
	if secure, ok := c.Conn.(*tls.Conn); ok {
		secure.NetConn().Close()
	}
	c.Close()
}

func (c *httpConn) Close() error {
	c.frontend.Exit(c)
	return c.Conn.Close()
}
