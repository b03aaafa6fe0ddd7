//go:build !linux

package imapclient

import "syscall"

// Quiet always returns false, because the state of the socket is not known on this system. On Linux
// it reports whether the connection is open, and the server has sent nothing since the last
// operation.
func (c *Conn) Quiet() bool { return false }

// control does nothing: only Linux lets a program limit the time until sent data is confirmed.
func (t Timeouts) control(_, _ string, _ syscall.RawConn) error { return nil }
