package rawio

import (
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Poll reports whether the socket c has one of the events of poll(2), an error or a hang-up. It does
// not wait. It fails if c is closed, or is no socket.
func Poll(c net.Conn, events int16) (ready bool, err error) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return false, unix.ENOTSOCK
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false, err
	}
	err = raw.Control(func(fd uintptr) {
		ready = poll(fd, events)
	})
	return ready, err
}

func poll(fd uintptr, events int16) (ready bool) {
	file := unix.PollFd{Fd: int32(fd), Events: events}
	var noWait unix.Timespec
	for {
		n, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&file)), 1, uintptr(unsafe.Pointer(&noWait)), 0, 0, 0)
		if errno != unix.EINTR {
			return errno == 0 && n > 0
		}
	}
}

// HasInput reports whether a Read of c would not wait. It is false if that cannot be known.
func HasInput(c net.Conn) bool {
	ready, _ := Poll(c, unix.POLLIN)
	return ready
}

// AwaitInput returns when a Read of c would not wait, or at once if that cannot be known.
func AwaitInput(c net.Conn) error {
	tcp, isTCP := c.(*net.TCPConn)
	if !isTCP {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Read(func(fd uintptr) (done bool) { return poll(fd, unix.POLLIN) })
}
