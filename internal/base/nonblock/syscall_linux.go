package nonblock

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const supported = true

func read(raw syscall.RawConn, p []byte) (int, error)  { return transfer(raw, unix.SYS_READ, p) }
func write(raw syscall.RawConn, p []byte) (int, error) { return transfer(raw, unix.SYS_WRITE, p) }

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
