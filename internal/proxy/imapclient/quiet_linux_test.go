package imapclient_test

import (
	"context"
	"io"
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestQuiet: a connection is quiet until the server sends something or closes it.
func TestQuiet(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	var client, server net.Conn
	d := imapclient.Dialer{Security: imapclient.Plain, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts()}
	d.Connect = func(context.Context, string, string) (net.Conn, error) {
		if client, err = net.Dial("tcp", ln.Addr().String()); err != nil {
			return nil, err
		}
		if server, err = ln.Accept(); err != nil {
			return nil, err
		}
		_, err = io.WriteString(server, "* OK [CAPABILITY IMAP4rev1] hi\r\n")
		return client, err
	}
	c, err := d.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	defer server.Close()
	quiet := func(when string, want bool) {
		t.Helper()
		if !want {
			awaitInput(t, client.(*net.TCPConn))
		}
		if got := c.Quiet(); got != want {
			t.Errorf("%s: quiet is %v, want %v", when, got, want)
		}
	}
	quiet("after the greeting", true)
	if _, err := io.WriteString(server, "* 1 EXISTS\r\ns1 OK\r\n"); err != nil {
		t.Fatal(err)
	}
	quiet("with unread responses", false)
	do(t, c, &imapclient.Noop{})
	quiet("after a command", true)
	server.Close()
	quiet("after the server has closed the connection", false)
	c.Close()
	if c.Quiet() {
		t.Error("a closed connection is quiet")
	}
}

// awaitInput waits until the next read of a socket would return.
func awaitInput(t *testing.T, c *net.TCPConn) {
	t.Helper()
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	if err := raw.Read(func(fd uintptr) bool {
		_, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
		return err != unix.EAGAIN
	}); err != nil {
		t.Fatal(err)
	}
}
