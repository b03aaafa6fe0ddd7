package frontend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"github.com/starling-mail/starling/imapserver/stream"
	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
)

// A Conn is the connection of a client, after its PROXY header.
type Conn = stream.Conn

// A Listener describes the connections of one address.
type Listener struct {
	Protocol    string         // see LastWords
	ImplicitTLS bool           // refused clients get no last words, because a handshake would cost too much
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

// Run is like Serve, for clients whose connections end when Client.Serve returns. At its end, Run sends
// the clients of ln away, and waits until they are gone. After grace it closes their connections.
func (f *Frontend) Run(ctx context.Context, ln net.Listener, l Listener, grace time.Duration) error {
	ctx, stop := context.WithCancel(ctx)
	graceOver, cutOff := context.WithCancel(context.WithoutCancel(ctx))
	defer cutOff()
	var serving sync.WaitGroup
	err := f.accept(ctx, ln, &l, &serving, func(c Client) {
		defer f.Exit(c)
		defer c.Close()
		defer context.AfterFunc(ctx, func() { c.Leave(Shutdown) })()
		defer context.AfterFunc(graceOver, func() { c.Close() })()
		c.Serve()
	})
	stop() // sends the clients away, also if ln has failed
	graceTimer := time.AfterFunc(grace, cutOff)
	defer graceTimer.Stop()
	serving.Wait()
	return err
}

// acceptBatch is the number of connections that a listener accepts before it lets other goroutines run.
// Accepting is much quicker than setting up. So a burst would put thousands of new goroutines ahead of
// the connected clients.
const acceptBatch = 16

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
	var shared *stream.Options
	for round := 1; ; round++ {
		if round%acceptBatch == 0 {
			runtime.Gosched()
		}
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
		options := shared // the loop may replace shared before the goroutine reads it
		serving.Go(func() { f.handle(nc, l, options, serve) })
	}
}

func (f *Frontend) streamOptions(l *Listener, limits *Limits) *stream.Options {
	turns := f.set.handshakes
	if f.set.Admission != nil {
		turns = nil // it would not see the handshakes that wait there
	}
	return &stream.Options{
		Proxies:          l.ProxyFrom,
		Turns:            turns,
		WriteTimeout:     limits.WriteTimeout,
		HandshakeTimeout: limits.LoginTimeout,
		HeaderTimeout:    limits.LoginTimeout,
		UnlistedProxy:    func(c *Conn, version int) { f.handleUnlistedProxy(c, l, version) },
	}
}

// handle admits and serves a connection that addArrival has counted. A panic ends only this connection.
func (f *Frontend) handle(nc net.Conn, l *Listener, o *stream.Options, serve func(Client)) {
	defer f.open.Done()
	defer func() {
		if p := recover(); p != nil {
			f.o.Log.Error().Interface("panic", p).Bytes("stack", debug.Stack()).Msg("new connection ended by a panic")
			nc.Close()
		}
	}()
	c := f.arrive(nc, l, o)
	if c != nil {
		serve(c)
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

// arrive reads the PROXY header of a connection that addArrival has counted, and admits it. It returns
// nil if the connection is refused.
func (f *Frontend) arrive(nc net.Conn, l *Listener, o *stream.Options) Client {
	// The connection has no Client yet that Shutdown could send away.
	stop := context.AfterFunc(f.closing, func() { nc.Close() })
	began := time.Now()
	conn, err := stream.Accept(nc, o)
	stop()
	f.recordHeader(l, AddressOf(nc), time.Since(began), err)
	if err != nil {
		f.refuseArrival()
		f.refuse(nc, l, err)
		return nil
	}
	c, yielded, err := f.admit(conn, l)
	sendAway(yielded) // clients without a login that have lost their place
	f.recordAdmission(l, AddressOf(conn), err)
	if err != nil {
		f.refuse(conn, l, err)
		return nil
	}
	f.addSocket(c, nc)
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
	if words := LastWords(l.Protocol, why); words != "" {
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
