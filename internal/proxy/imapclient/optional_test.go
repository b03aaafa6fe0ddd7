package imapclient

import (
	"net"
)

// Type assertions find these methods, and would fail silently after a change to one.
var (
	_ limited = (*Copy)(nil)
	_ limited = (*Expunge)(nil)
	_ limited = (*Messages)(nil)
	_ limited = (*Search)(nil)
	_ limited = (*Store)(nil)

	_ ender = (*ID)(nil)
	_ ender = (*Messages)(nil)
	_ ender = (*Notify)(nil)
	_ ender = (*Raw)(nil)
	_ ender = (*Search)(nil)
	_ ender = (*Select)(nil)
	_ ender = (*Unselect)(nil)

	_ halfCloser                      = (*detached)(nil)
	_ interface{ NetConn() net.Conn } = (*detached)(nil) // for package park
)
