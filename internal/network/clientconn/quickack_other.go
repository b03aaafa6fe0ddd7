//go:build !linux

package clientconn

// AcknowledgeNow does nothing: it is implemented only for Linux.
func (c *Conn) AcknowledgeNow() {}
