package imapclient_test

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/imaprelay"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// shortKeepalive leaves a busy machine more than a second for each check of the socket.
const shortKeepalive = 2 * time.Second

// detachedPair returns a relayed connection, and the server's end of it.
func detachedPair(t *testing.T) (*imaprelay.Link, *net.TCPConn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	accepted := make(chan *net.TCPConn, 1)
	go func() {
		if server, err := ln.Accept(); err == nil {
			accepted <- server.(*net.TCPConn)
			_, _ = io.WriteString(server, "* OK [CAPABILITY IMAP4rev1] Dovecot ready\r\n") // Dial reports a failure
		}
	}()
	d := imapclient.Dialer{Addr: ln.Addr().String(), Security: imapclient.Plain, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts()}
	d.Timeouts.Keepalive = shortKeepalive
	c, err := d.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	link, err := c.Detach(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	server := <-accepted
	t.Cleanup(func() {
		link.Close()
		server.Close()
	})
	return link, server
}

// overfill writes more than a server takes without reading, and returns the number of bytes.
func overfill(t *testing.T, link *imaprelay.Link) (written int) {
	for !link.Socket.Backlogged() {
		n, err := link.Write(make([]byte, 64<<10))
		if err != nil {
			t.Fatal(err)
		}
		written += n
	}
	return written
}

func onSocket(t *testing.T, c syscall.Conn, f func(fd int) error) {
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	failed := raw.Control(func(fd uintptr) { err = f(int(fd)) })
	if err := errors.Join(failed, err); err != nil {
		t.Fatal(err)
	}
}

// dropPackets makes a socket behave like a machine that is gone.
func dropPackets(t *testing.T, c *net.TCPConn) {
	const unreachableTTL = 255 // unlike a socket filter, this needs no privileges
	onSocket(t, c, func(fd int) error { return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MINTTL, unreachableTTL) })
}

// awaitTimeout waits until the system has given up the connection.
func awaitTimeout(t *testing.T, link *imaprelay.Link) {
	testwait.Until(t, "the connection has failed", link.Socket.Broken)
	link.Socket.ExpectInput()
	if _, err := link.Read(make([]byte, 1)); !errors.Is(err, syscall.ETIMEDOUT) {
		t.Errorf("got %v, want %v", err, syscall.ETIMEDOUT)
	}
}

// TestRelayedServerMayPause: a server that only stops reading loses nothing, but a dead one is found.
func TestRelayedServerMayPause(t *testing.T) {
	t.Parallel()
	paused, server := detachedPair(t)
	written := overfill(t, paused)

	// The dead server is also the clock: the pause lasts twice as long as the limit.
	for range 2 {
		link, dead := detachedPair(t)
		dropPackets(t, dead)
		if _, err := io.WriteString(link, "a NOOP\r\n"); err != nil {
			t.Fatal(err)
		}
		awaitTimeout(t, link)
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	flushed := make(chan error, 1)
	go func() {
		err := paused.Socket.FlushWhile(time.Second, func() bool { return ctx.Err() == nil })
		flushed <- errors.Join(err, paused.CloseWrite())
	}()
	server.SetReadDeadline(time.Now().Add(time.Minute))
	n, err := io.Copy(io.Discard, server)
	if err := errors.Join(err, <-flushed); err != nil || int(n) != written {
		t.Errorf("got %d bytes, %v; want %d", n, err, written)
	}
}

func TestRelayedServerDiesInPause(t *testing.T) {
	t.Parallel()
	link, server := detachedPair(t)
	overfill(t, link)
	testwait.Until(t, "the limit is lifted", func() bool {
		var limit int
		onSocket(t, link.Socket, func(fd int) (err error) {
			limit, err = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
			return err
		})
		return limit == 0
	})
	dropPackets(t, server)
	awaitTimeout(t, link)
}
