package imapserver_test

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/network/nonblock"
	"github.com/starling-mail/starling/internal/proxy/imaprelay"
	"github.com/starling-mail/starling/mailbox"
)

// A relayHost relays all logins. The test plays both the clients and the backend.
type relayHost struct {
	*host
	backends chan *fakeRelayed      // for the next logins
	onCall   atomic.Pointer[onCall] // nil: no call waits
}

// An onCall runs in each call that may block: Log, Follow, Changed, Close, and the Write of a fenced link.
type onCall func(name string)

func newRelayHost(t *testing.T) *relayHost {
	h := &relayHost{host: newHost(t, imapserver.DefaultSettings()), backends: make(chan *fakeRelayed, 2)}
	h.shutdown()
	h.closed = false
	h.options.Auth = relayAuth{h.options.Auth, h}
	h.options.Log = zerolog.New(relayLog{h})
	var err error
	h.server, err = imapserver.New(h.options)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func (h *relayHost) call(name string) {
	if f := h.onCall.Load(); f != nil {
		(*f)(name)
	}
}

type relayLog struct{ h *relayHost }

func (l relayLog) Write(p []byte) (int, error) {
	l.h.call("Log")
	return l.h.log.Write(p)
}

type relayAuth struct {
	imapserver.Authenticator
	h *relayHost
}

func (a relayAuth) Authenticate(context.Context, netip.Addr, auth.Credentials) (auth.Login, error) {
	return auth.NewBackendLogin(a.h.user.Name, a.h.user.Account, <-a.h.backends), nil
}

// A fakeRelayed implements imaprelay.Backend and imaprelay.Conn.
type fakeRelayed struct {
	net.Conn
	h          *relayHost
	link       imaprelay.Link
	closeWrite func() error
	closed     atomic.Bool
	owesAnswer atomic.Bool
}

// expectLogin prepares a backend for the next login. own is the node's end of the connection.
func (h *relayHost) expectLogin(own net.Conn, closeWrite func() error, capabilities string) *fakeRelayed {
	b := &fakeRelayed{Conn: own, h: h, closeWrite: closeWrite}
	b.link = imaprelay.Link{Conn: b, Socket: nonblock.New(own), Login: &imaprelay.Login{Capabilities: strings.Fields(capabilities)}}
	if b.link.Socket != nil {
		b.Conn = b.link.Socket
	}
	h.backends <- b
	return b
}

func (b *fakeRelayed) Link() *imaprelay.Link            { return &b.link }
func (b *fakeRelayed) Follow(imaprelay.Follower)        { b.h.call("Follow") }
func (b *fakeRelayed) Changed(imaprelay.Mailbox)        { b.h.call("Changed") }
func (b *fakeRelayed) Hold(mailbox.CredentialHolder)    {}
func (b *fakeRelayed) Release(mailbox.CredentialHolder) { b.Close() }
func (b *fakeRelayed) Check(context.Context)            {}
func (b *fakeRelayed) NetConn() net.Conn                { return b.Conn }
func (b *fakeRelayed) CloseWrite() error                { return b.closeWrite() }
func (b *fakeRelayed) Sent()                            { b.owesAnswer.Store(true) }
func (b *fakeRelayed) Received()                        { b.owesAnswer.Store(false) }
func (b *fakeRelayed) Completed(imaprelay.Result)       {}

func (b *fakeRelayed) Write(p []byte) (int, error) {
	if b.link.Fenced {
		b.h.call("Write")
	}
	return b.Conn.Write(p)
}

func (b *fakeRelayed) Close() error {
	b.h.call("Close")
	b.closed.Store(true)
	return b.Conn.Close()
}

// socketBuffer is small, so that a slow receiver soon holds back its sender. Linux doubles it.
const socketBuffer = 64 << 10

func limitBuffers(c net.Conn) error {
	socket := c.(*net.TCPConn)
	return errors.Join(socket.SetReadBuffer(socketBuffer), socket.SetWriteBuffer(socketBuffer))
}

// A narrowListener accepts sockets with small buffers.
type narrowListener struct{ net.Listener }

func (l narrowListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return c, limitBuffers(c)
}

func (h *relayHost) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// connect returns a new listener, and a socket that waits to be accepted there.
func (h *relayHost) connect() (net.Listener, *client) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	h.must(err)
	c := h.dial(ln.Addr().String())
	h.must(limitBuffers(c.Conn))
	return narrowListener{ln}, c
}

// A relayed has the test's ends of a session.
type relayed struct {
	client, backend *client
	socket          *net.TCPConn // below client
	own             *fakeRelayed
}

// newBackend prepares a backend with a socket for the next login.
func (h *relayHost) newBackend(capabilities string) relayed {
	ln, backend := h.connect()
	defer ln.Close()
	own, err := ln.Accept()
	h.must(err)
	return relayed{backend: backend, own: h.expectLogin(own, own.(*net.TCPConn).CloseWrite, capabilities)}
}

// logIn adds a client to a result of newBackend.
func (h *relayHost) logIn(s relayed, secure bool) relayed {
	ln, c := h.connect()
	h.serve(ln, imapserver.ListenerOptions{ImplicitTLS: secure})
	s.socket = c.Conn.(*net.TCPConn)
	if secure {
		c = newClient(h.t, tls.Client(c.Conn, &tls.Config{InsecureSkipVerify: true}))
	}
	c.expect("* OK")
	c.ok("LOGIN alice secret")
	s.client = c
	return s
}

func (h *relayHost) session(capabilities string) relayed {
	return h.logIn(h.newBackend(capabilities), false)
}

// pass checks that a command and its answer pass.
func (s relayed) pass(command, answer string) {
	s.client.t.Helper()
	s.client.send(command + "\r\n")
	s.backend.expect(command)
	s.backend.send(answer + "\r\n")
	s.client.expect(answer)
}
