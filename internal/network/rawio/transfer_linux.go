//go:build !race

package rawio

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Read is c.Read, with the same deadlines and errors.
func Read(c net.Conn, p []byte) (int, error) {
	tcp, isTCP := c.(*net.TCPConn)
	if !isTCP || len(p) == 0 {
		return c.Read(p)
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0, err
	}
	var n int
	var errno syscall.Errno
	err = raw.Read(func(fd uintptr) (done bool) {
		n, errno = transfer(unix.SYS_READ, fd, p)
		return errno != unix.EAGAIN
	})
	switch {
	case err != nil:
		return 0, renamed("read", err)
	case errno != 0:
		return 0, failure("read", c, errno)
	case n == 0:
		return 0, io.EOF
	}
	return n, nil
}

// TryWrite writes the part of p for which the socket has room, which may be nothing. It ignores
// deadlines, so the caller needs one only for the rest. No other write may be in progress.
func TryWrite(c net.Conn, p []byte) (int, error) {
	tcp, isTCP := c.(*net.TCPConn)
	if !isTCP || len(p) == 0 {
		return 0, nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0, err
	}
	var n int
	var errno syscall.Errno
	err = raw.Control(func(fd uintptr) {
		n, errno = transfer(unix.SYS_WRITE, fd, p)
	})
	switch {
	case err != nil:
		return 0, renamed("write", err)
	case errno != 0 && errno != unix.EAGAIN:
		return 0, failure("write", c, errno)
	}
	return n, nil
}

// transfer reads or writes p, which is not empty.
func transfer(call, fd uintptr, p []byte) (int, syscall.Errno) {
	n, _, errno := unix.RawSyscall(call, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}

// renamed replaces the operation "raw-read" or "raw-control" in an error of a syscall.RawConn.
func renamed(operation string, err error) error {
	if e, ok := err.(*net.OpError); ok {
		e.Op = operation
	}
	return err
}

// failure returns the error that package net has for errno.
func failure(operation string, c net.Conn, errno syscall.Errno) error {
	return &net.OpError{
		Op:     operation,
		Net:    "tcp",
		Source: c.LocalAddr(),
		Addr:   c.RemoteAddr(),
		Err:    os.NewSyscallError(operation, errno),
	}
}
