//go:build !linux

package nonblock

import (
	"errors"
	"syscall"
)

// supported is false, because package park polls sockets only on Linux.
const supported = false

func read(syscall.RawConn, []byte) (int, error)  { return 0, errors.ErrUnsupported }
func write(syscall.RawConn, []byte) (int, error) { return 0, errors.ErrUnsupported }
func broken(syscall.RawConn) bool                { return false }
