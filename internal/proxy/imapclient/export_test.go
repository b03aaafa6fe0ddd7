package imapclient

// Skipped returns the number of unknown and invalid responses, and of unusable mailbox names, that
// were ignored.
func (c *Conn) Skipped() uint64 { return c.skipped }

// Left returns the number of unread octets.
func (l *Literal) Left() int64 { return l.left }
