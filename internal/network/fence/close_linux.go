package fence

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// resendMillis is how long the system may send the data of a closed connection again. It is well
// below the pause between two servers of a user.
const resendMillis = 200

// Close closes a connection, and lets the system give up the data that the server has not confirmed.
// Otherwise a command would arrive when a broken network works again, long after the user has moved.
func Close(nc net.Conn) error {
	if socket, ok := nc.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			raw.Control(func(fd uintptr) { // it fails only if the socket is closed, or not TCP
				unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, resendMillis)
			})
		}
	}
	return nc.Close()
}
