package clientconn

import (
	"golang.org/x/sys/unix"
)

// AcknowledgeNow lets the system acknowledge the client's next data immediately, not after its
// usual delay of 40 ms. Many clients, such as Python's imaplib, write a literal and the end of its
// line separately. Their system sends the second part only when the first part is acknowledged. The
// next Write ends the effect.
func (c *Conn) AcknowledgeNow() {
	// An error means that the socket is not a TCP socket: nothing needs to be done.
	c.control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) })
}
