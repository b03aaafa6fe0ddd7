//go:build !linux

package clientconn

// HungUp always returns false: it is implemented only for Linux.
func (c *Conn) HungUp() bool { return false }
