package imapclient

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/starling-mail/starling/internal/network/rawio"
)

// A simulatedSocket is a connection without a descriptor that knows its state, as imaptest.Conn does.
type simulatedSocket interface {
	Quiet() bool
	HungUp() bool
}

// Quiet reports whether the connection is open, and the server has sent nothing since the last
// operation. It does not ask the server, which may have disappeared without closing the connection.
func (c *Conn) Quiet() bool {
	if c.Err() != nil || c.r.pos != c.r.end {
		return false
	}
	if own, ok := c.socket.Conn.(simulatedSocket); ok {
		return own.Quiet()
	}
	ready, err := rawio.Poll(c.socket.Conn, unix.POLLIN|unix.POLLRDHUP)
	return err == nil && !ready
}

// control applies Keepalive also while sent data waits for its confirmation. Without this, the
// system would send the data again for about 15 minutes.
func (t Timeouts) control(_, _ string, c syscall.RawConn) (err error) {
	failed := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(t.Keepalive.Milliseconds()))
	})
	return errors.Join(failed, err)
}
