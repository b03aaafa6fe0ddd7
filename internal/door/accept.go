package door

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

	"github.com/starling-mail/starling/imapserver/stream"
	"github.com/starling-mail/starling/internal/pause"
)

// A Conn is the connection of a client, after its PROXY header.
type Conn = stream.Conn

// A Listener describes the connections of one address.
type Listener struct {
	Protocol    string         // see LastWords
	ImplicitTLS bool           // refused clients get no last words, because a handshake would cost too much
	ProxyFrom   []netip.Prefix // proxies whose connections begin with a PROXY header
	// Open returns the Client for an admitted connection. The Door holds its lock during the call.
	Open func(*Conn) Client
}

// Serve accepts clients from ln until ctx ends or Shutdown is called. Then it closes ln and returns nil;
// the clients stay. If ln fails earlier, Serve returns an error. Each Client must call Exit.
func (d *Door) Serve(ctx context.Context, ln net.Listener, l Listener) error {
	return d.accept(ctx, ln, &l, new(sync.WaitGroup), Client.Serve)
}

// Run is like Serve, for clients whose connections end when Client.Serve returns. At its end, Run sends
// the clients of ln away, and waits until they are gone. After grace it closes their connections.
func (d *Door) Run(ctx context.Context, ln net.Listener, l Listener, grace time.Duration) error {
	ctx, stop := context.WithCancel(ctx)
	late, cutOff := context.WithCancel(context.WithoutCancel(ctx))
	defer cutOff()
	var serving sync.WaitGroup
	err := d.accept(ctx, ln, &l, &serving, func(c Client) {
		defer d.Exit(c)
		defer c.Close()
		defer context.AfterFunc(ctx, func() { c.Leave(Shutdown) })()
		defer context.AfterFunc(late, func() { c.Close() })()
		c.Serve()
	})
	stop()
	defer time.AfterFunc(grace, cutOff).Stop()
	serving.Wait()
	return err
}

// accept calls serve for each admitted client of ln, on a goroutine of serving.
func (d *Door) accept(ctx context.Context, ln net.Listener, l *Listener, serving *sync.WaitGroup, serve func(Client)) error {
	defer ln.Close()
	if !d.begin(0) {
		return nil
	}
	defer d.open.Done()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(d.closing, stop)()
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	var limits *Limits
	var shared *stream.Options // by the connections, to save memory
	for {
		nc, err := d.next(ctx, ln)
		if err != nil && ctx.Err() != nil {
			return nil
		} else if err != nil {
			return fmt.Errorf("%s listener %v: %w", l.Protocol, ln.Addr(), err)
		}
		if now := d.limits.Load(); now != limits {
			limits = now
			shared = &stream.Options{Proxies: l.ProxyFrom, Turns: d.set.handshakes,
				WriteTimeout: now.WriteTimeout, HandshakeTimeout: now.LoginTimeout, HeaderTimeout: now.LoginTimeout}
		}
		options := shared
		if !d.begin(1) {
			nc.Close()
			return nil
		}
		serving.Go(func() {
			defer d.open.Done()
			defer func() {
				if p := recover(); p != nil {
					d.o.Log.Error().Interface("panic", p).Bytes("stack", debug.Stack()).Msg("new connection ended by a panic")
					nc.Close()
				}
			}()
			if c := d.arrive(nc, l, options); c != nil {
				serve(c)
			}
		})
	}
}

// begin adds a listener or an arriving connection to d.open. It returns false after Shutdown.
func (d *Door) begin(arriving int) bool {
	d.set.mu.Lock()
	defer d.set.mu.Unlock()
	if d.closing.Err() != nil {
		return false
	}
	d.stats.Arriving += arriving
	d.open.Add(1)
	return true
}

// next returns the next connection of ln. It fails only if ln is closed or ctx has ended.
func (d *Door) next(ctx context.Context, ln net.Listener) (net.Conn, error) {
	for delay := 5 * time.Millisecond; ; delay = min(2*delay, time.Second) {
		nc, err := ln.Accept()
		if err == nil || ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			return nc, err
		}
		// The process is probably out of files. A client without a login can free one.
		d.set.freeFile()
		if due, more := d.lines.Due("accept"); due {
			d.o.Log.Error().Err(err).Int("not_logged", more).Msg("cannot accept a connection; trying again")
		}
		pause.Sleep(ctx, delay)
	}
}

// arrive reads the PROXY header of a connection that begin has counted, and admits it. It returns nil if
// the connection is refused.
func (d *Door) arrive(nc net.Conn, l *Listener, o *stream.Options) Client {
	stop := context.AfterFunc(d.closing, func() { nc.Close() })
	conn, err := stream.Accept(nc, o)
	stop()
	c, yielded, err := d.admit(conn, l, err)
	for _, y := range yielded {
		y.leave()
	}
	if err == nil {
		return c
	}
	remote := AddressOf(nc)
	if conn != nil {
		remote = AddressOf(conn)
	}
	if due, more := d.lines.Due(remote.String()); due {
		d.o.Log.Warn().Str("protocol", l.Protocol).Stringer("remote", remote).AnErr("reason", err).Str("keys", d.o.Keys).Int("not_logged", more).
			Msg("connection refused")
	}
	if why, ok := errors.AsType[Reason](err); ok && !l.ImplicitTLS && LastWords(l.Protocol, why) != "" {
		io.WriteString(conn, LastWords(l.Protocol, why))
	}
	nc.Close()
	return nil
}

// AddressOf returns the IP address of the other end of c, or the zero Addr for a Unix socket.
func AddressOf(c net.Conn) netip.Addr {
	if t, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		return t.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}
