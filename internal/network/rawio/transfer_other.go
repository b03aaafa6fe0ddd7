//go:build !linux || race

package rawio

import "net"

// Read is c.Read.
func Read(c net.Conn, p []byte) (int, error) { return c.Read(p) }

// TryWrite writes nothing, and leaves all of p to the caller.
func TryWrite(net.Conn, []byte) (int, error) { return 0, nil }
