// Package fence stops the writes to a server as soon as the node has lost the right to use it
// (docs/internals/design/pools.md#fencing).
package fence

import (
	"errors"
	"net"
	"syscall"
)

// Conn returns a connection that calls held before each write. If held returns an error, nothing
// is written, the connection is closed, and Write returns this error. If held is nil, Conn returns
// nc. TLS and buffers belong on top of the result, so that no data waits behind the check.
func Conn(nc net.Conn, held func() error) net.Conn {
	if held == nil {
		return nc
	}
	return &conn{nc, held}
}

type conn struct {
	net.Conn
	held func() error
}

func (c *conn) Write(b []byte) (int, error) {
	if err := c.held(); err != nil {
		c.Close()
		return 0, err
	}
	return c.Conn.Write(b)
}

func (c *conn) Close() error { return Close(c.Conn) }

var (
	_ halfCloser   = (*conn)(nil)
	_ syscall.Conn = (*conn)(nil)
)

// CloseWrite ends the sending half of the connection, or all of it if it has no halves.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(halfCloser); ok {
		return half.CloseWrite()
	}
	return c.Close()
}

// SyscallConn implements syscall.Conn.
func (c *conn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// A halfCloser is a connection whose sending half can end alone.
type halfCloser interface {
	CloseWrite() error
}
