package nonblock

import (
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/starling-mail/starling/internal/network/rawio"
)

const supported = true

func read(raw syscall.RawConn, p []byte) (int, error)  { return transfer(raw, unix.SYS_READ, p) }
func write(raw syscall.RawConn, p []byte) (int, error) { return transfer(raw, unix.SYS_WRITE, p) }

// broken reports whether the system has ended the connection, or it is closed.
func broken(c net.Conn) bool {
	ended, err := rawio.Poll(c, 0) // errors and hang-ups need no request
	return ended || err != nil
}

// transfer makes one system call with p, which is not empty. The runtime does not learn of it, for
// the reason that package rawio gives.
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
