package door

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"

	"github.com/starling-mail/starling/imapserver/stream"
)

// HTTP puts a Door of its own before the listener of an http.Server.
func HTTP(ln net.Listener, protocol string, o Options) net.Listener {
	return &httpListener{Listener: ln, door: New(nil, o), protocol: protocol}
}

// TrackHTTP is the ConnState of an http.Server behind a public Door. It lets idle connections yield first.
func TrackHTTP(nc net.Conn, state http.ConnState) {
	c := nc.(*httpConn)
	if state == http.StateActive || state == http.StateIdle {
		c.door.SetLoggingIn(c, state == http.StateActive)
	}
}

type httpListener struct {
	net.Listener
	door     *Door
	protocol string
}

func (l *httpListener) Accept() (net.Conn, error) {
	for {
		nc, err := l.door.next(l.door.closing, l.Listener)
		if err != nil {
			return nil, err
		}
		c := l.admit(nc)
		if c != nil {
			return c.(*httpConn), nil
		}
	}
}

// admit returns nil if the connection is refused. It does not wait, since there is no PROXY header.
func (l *httpListener) admit(nc net.Conn) Client {
	l.door.addArrival() // it cannot fail: this Door is never shut down
	defer l.door.open.Done()
	open := func(*stream.Conn) Client { return &httpConn{nc, l.door} }
	return l.door.arrive(nc, &Listener{Protocol: l.protocol, Open: open}, new(stream.Options))
}

// An httpConn is served by net/http, and never drained.
type httpConn struct {
	net.Conn
	door *Door
}

func (c *httpConn) Serve()             {}
func (c *httpConn) State() State       { return Working }
func (c *httpConn) Remote() netip.Addr { return AddressOf(c) }

// Leave closes the connection. With TLS this could wait for the client, so it closes the socket first.
func (c *httpConn) Leave(Reason) {
	if secure, ok := c.Conn.(*tls.Conn); ok {
		secure.NetConn().Close()
	}
	c.Close()
}

func (c *httpConn) Close() error {
	c.door.Exit(c)
	return c.Conn.Close()
}
