package imaptest

// HungUp reports whether HangUp was called, if the connection is Checkable. It stands in for the state
// of a socket.
func (c *Conn) HungUp() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Checkable && c.hungUp
}
