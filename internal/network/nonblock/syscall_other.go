//go:build !linux

package nonblock

import (
	"errors"
	"net"
	"syscall"
)

// supported is false, because package park polls sockets only on Linux.
const supported = false

func read(syscall.RawConn, []byte) (int, error)  { return 0, errors.ErrUnsupported }
func write(syscall.RawConn, []byte) (int, error) { return 0, errors.ErrUnsupported }
func broken(net.Conn) bool                       { return false }
