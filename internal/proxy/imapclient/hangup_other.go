//go:build !linux

package imapclient

// HungUp always returns false, because the state of the socket is not known on this system. On Linux
// it reports whether the server has closed its side of the connection.
func (c *Conn) HungUp() bool { return false }
