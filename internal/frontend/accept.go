package frontend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"runtime/debug"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/network/clientconn"
)

// A Conn is the connection of a client, after its PROXY header.
type Conn = clientconn.Conn

// A Listener describes the connections of one address.
type Listener struct {
	Protocol    string         // see Goodbye
	ImplicitTLS bool           // refused clients get no goodbye, because a handshake would cost too much
	ProxyFrom   []netip.Prefix // proxies whose connections begin with a PROXY header
	// Open returns the Client for an admitted connection. The Frontend holds its lock during the call.
	Open func(*Conn) Client
}

// Serve accepts clients from ln until ctx ends or Shutdown is called. Then it closes ln and returns nil;
// the clients stay. If ln fails earlier, Serve returns an error. Each Client must call Exit.
func (f *Frontend) Serve(ctx context.Context, ln net.Listener, l Listener) error {
	var serving sync.WaitGroup // unused: Shutdown waits for the clients
	return f.accept(ctx, ln, &l, &serving, Client.Serve)
}

// Run is like Serve, for clients whose connections end when Client.Serve returns. At its end, Run begins
// the planned end of the clients of ln, and waits until they are gone. After grace, which may be NoLimit, it closes
// their connections.
func (f *Frontend) Run(ctx context.Context, ln net.Listener, l Listener, grace time.Duration) error {
	ctx, stop := context.WithCancel(ctx)
	graceOver, cutOff := context.WithCancel(context.WithoutCancel(ctx))
	defer cutOff()
	plan := sync.OnceValue(func() *ending.Plan { return f.shutdownPlan(grace) })
	var serving sync.WaitGroup
	err := f.accept(ctx, ln, &l, &serving, func(c Client) {
		defer f.Exit(c)
		defer c.Close()
		defer context.AfterFunc(ctx, func() { endBy(plan(), c) })()
		defer context.AfterFunc(graceOver, func() { c.Close() })()
		c.Serve()
	})
	stop() // sends the clients away, also if ln has failed
	for _, q := range Clients(f, func(q *queuedClient) bool { return q.listener == &l }) {
		q.Leave(Shutdown)
	}
	graceTimer := time.AfterFunc(grace, cutOff)
	defer graceTimer.Stop()
	serving.Wait()
	return err
}

// accept calls serve for each admitted client of ln, on a goroutine of serving.
func (f *Frontend) accept(ctx context.Context, ln net.Listener, l *Listener, serving *sync.WaitGroup, serve func(Client)) error {
	defer ln.Close()
	if !f.addListener() {
		return nil
	}
	defer f.open.Done()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(f.closing, stop)()
	defer context.AfterFunc(ctx, func() { ln.Close() })()

	// The connections share their options until the limits change, to save memory.
	var limits *Limits
	var shared *clientconn.Options
	for {
		nc, err := f.next(ctx, ln, l.Protocol)
		if err != nil && ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%s listener %v: %w", l.Protocol, ln.Addr(), err)
		}
		if current := f.limits.Load(); current != limits {
			limits = current
			shared = f.streamOptions(l, limits)
		}
		if !f.addArrival() {
			nc.Close()
			return nil
		}
		if len(l.ProxyFrom) == 0 && f.mustQueue(nc, l) {
			f.enqueue(directConn(nc, shared), l, serving, serve)
			f.open.Done()
			continue
		}
		options := shared // the loop may replace shared before the goroutine reads it
		serving.Go(func() { f.handle(nc, l, options, serving, serve) })
	}
}

func (f *Frontend) streamOptions(l *Listener, limits *Limits) *clientconn.Options {
	turns := f.set.handshakes
	if f.set.Admission != nil {
		turns = nil // it would not see the handshakes that wait there
	}
	return &clientconn.Options{
		Proxies:          l.ProxyFrom,
		Turns:            turns,
		WriteTimeout:     limits.WriteTimeout,
		HandshakeTimeout: limits.LoginTimeout,
		HeaderTimeout:    limits.LoginTimeout,
		UnlistedProxy:    func(c *Conn, version int) { f.handleUnlistedProxy(c, l, version) },
	}
}

// handle admits and serves a connection that addArrival has counted.
func (f *Frontend) handle(nc net.Conn, l *Listener, o *clientconn.Options, serving *sync.WaitGroup, serve func(Client)) {
	defer f.open.Done()
	defer f.closeAfterPanic(nc)
	conn := f.readHeader(nc, l, o)
	if conn == nil {
		return
	}
	if f.mustQueue(nc, l) {
		f.enqueue(conn, l, serving, serve)
		return
	}
	c := f.enter(conn, l, l.Open)
	if c != nil {
		serve(c)
	}
}

// closeAfterPanic must be deferred. A panic then ends only this connection.
func (f *Frontend) closeAfterPanic(nc net.Conn) {
	if p := recover(); p != nil {
		f.o.Log.Error().Interface("panic", p).Bytes("stack", debug.Stack()).Msg("new connection ended by a panic")
		nc.Close()
	}
}

// addListener adds a listener to f.open. It returns false after Shutdown.
func (f *Frontend) addListener() bool {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	if f.closing.Err() != nil {
		return false
	}
	f.open.Add(1)
	return true
}

// addArrival adds an accepted connection to f.open. It returns false after Shutdown.
func (f *Frontend) addArrival() bool {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	if f.closing.Err() != nil {
		return false
	}
	f.open.Add(1)
	f.stats.Arriving++
	return true
}

// The pauses after failures of Accept. The first is short, since closing a client without a login
// frees a file at once.
const (
	firstAcceptDelay = 5 * time.Millisecond
	maxAcceptDelay   = time.Second
)

// next returns the next connection of ln. It fails only if ln is closed or ctx has ended.
func (f *Frontend) next(ctx context.Context, ln net.Listener, protocol string) (net.Conn, error) {
	for failures := 1; ; failures++ {
		nc, err := ln.Accept()
		if err == nil || ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			return nc, err
		}
		// The process is probably out of files. A client without a login can free one.
		freed := f.set.freeFile()
		if !freed {
			f.recordAcceptError(protocol, err)
		}
		if due, more := f.lines.Due("accept"); due {
			f.o.Log.Error().Err(err).Int("not_logged", more).Msg("cannot accept a connection; trying again")
		}
		pause.Sleep(ctx, backoff.Delay(firstAcceptDelay, maxAcceptDelay, failures))
	}
}

// readHeader reads the PROXY header of a connection that addArrival has counted, if it must have one. It
// returns nil if the connection is refused.
func (f *Frontend) readHeader(nc net.Conn, l *Listener, o *clientconn.Options) *Conn {
	// The connection has no Client yet that Shutdown could send away.
	stop := context.AfterFunc(f.closing, func() { nc.Close() })
	began := time.Now()
	conn, err := clientconn.Accept(nc, o)
	stop()
	f.recordHeader(l, AddressOf(nc), time.Since(began), err)
	if err != nil {
		f.refuseArrival()
		f.refuse(nc, l, err)
		return nil
	}
	return conn
}

// directConn is readHeader for a listener without proxies.
func directConn(nc net.Conn, o *clientconn.Options) *Conn {
	conn, _ := clientconn.Accept(nc, o) // only a PROXY header can fail
	return conn
}

// enter admits a connection after its PROXY header, with the Client that open returns. It returns nil if
// the connection is refused.
func (f *Frontend) enter(conn *Conn, l *Listener, open func(*Conn) Client) Client {
	c, yielded, err := f.admit(conn, l.Protocol, open)
	disconnect(yielded) // clients without a login that have lost their place
	f.recordAdmission(l, AddressOf(conn), err)
	if err != nil {
		f.refuse(conn, l, err)
		return nil
	}
	f.addSocket(c, conn.NetConn())
	return c
}

// refuse logs why a connection is not admitted, tells the client if possible, and closes it.
func (f *Frontend) refuse(nc net.Conn, l *Listener, err error) {
	defer nc.Close()
	remote := AddressOf(nc)
	if due, more := f.lines.Due(remote.String()); due {
		f.o.Log.Warn().Str("protocol", l.Protocol).Stringer("remote", remote).AnErr("reason", err).
			Str("keys", f.keyOf(err)).Int("not_logged", more).Msg("connection refused")
	}
	why, ok := errors.AsType[Reason](err)
	if !ok || l.ImplicitTLS {
		return
	}
	if words := Goodbye(l.Protocol, why); words != "" {
		io.WriteString(nc, words)
	}
}

// AddressOf returns the IP address of the other end of c, or the zero Addr for a Unix socket.
func AddressOf(c net.Conn) netip.Addr {
	if t, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		return t.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}
