//go:build !linux

package fence

import "net"

// Close closes a connection. Only Linux lets a program limit how long its data is sent again.
func Close(nc net.Conn) error { return nc.Close() }
