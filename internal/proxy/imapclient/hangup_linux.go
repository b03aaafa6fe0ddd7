package imapclient

import (
	"golang.org/x/sys/unix"

	"github.com/starling-mail/starling/internal/network/rawio"
)

// HungUp reports whether the server has closed its side of the connection. It neither reads nor
// writes, so any goroutine may call it, also during an operation.
func (c *Conn) HungUp() bool {
	if own, ok := c.socket.Conn.(simulatedSocket); ok {
		return own.HungUp()
	}
	hungUp, _ := rawio.Poll(c.socket.Conn, unix.POLLRDHUP) // fails after Close, which is not the server's doing
	return hungUp
}
