package conn

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// HungUp reports whether the server has closed its side of the connection. It neither reads nor
// writes, so any goroutine may call it, also during an operation.
func (c *Conn) HungUp() bool {
	if own, ok := c.socket.Conn.(interface{ HungUp() bool }); ok { // without a socket
		return own.HungUp()
	}
	socket, ok := c.socket.Conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	hungUp := false
	_ = raw.Control(func(fd uintptr) { // fails after Close, which is not the server's doing
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		hungUp = n > 0 && err == nil
	})
	return hungUp
}
