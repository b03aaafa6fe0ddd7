package clientconn

import (
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/starling-mail/starling/internal/network/rawio"
)

// HungUp reports whether the client has closed the connection or its sending half. In the second
// case the client may still wait for a response. HungUp reads nothing and may be called while other
// goroutines read or write.
func (c *Conn) HungUp() bool {
	closed, _ := rawio.Poll(c.socket, unix.POLLRDHUP) // after Close, writing fails too
	return closed
}

// control calls f with the descriptor of the socket, if there is one.
func (c *Conn) control(f func(fd uintptr)) {
	if socket, ok := c.socket.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(f) // fails only after Close, and then writing fails too
		}
	}
}
