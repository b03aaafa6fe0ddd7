package nonblock

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const supported = true

func read(raw syscall.RawConn, p []byte) (int, error)  { return transfer(raw, unix.SYS_READ, p) }
func write(raw syscall.RawConn, p []byte) (int, error) { return transfer(raw, unix.SYS_WRITE, p) }

// broken reports whether the system has ended the connection, or it is closed.
func broken(raw syscall.RawConn) bool {
	var events int
	err := raw.Control(func(fd uintptr) {
		events, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd)}}, 0) // errors and hang-ups need no request
	})
	return err != nil || events > 0
}

// transfer makes one system call with p, which is not empty. The call cannot block, so the runtime need
// not learn of it. Otherwise an idle process would wake its monitor thread for each packet.
func transfer(raw syscall.RawConn, call uintptr, p []byte) (int, error) {
	var result struct {
		n     uintptr
		errno syscall.Errno
	}
	err := raw.Control(func(fd uintptr) {
		result.n, _, result.errno = unix.RawSyscall(call, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
	})
	switch {
	case err != nil:
		return 0, err
	case result.errno != 0:
		return 0, result.errno
	}
	return int(result.n), nil
}
