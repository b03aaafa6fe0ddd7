package imapserver

import (
	"net"

	"github.com/starling-mail/starling/internal/network/clientconn"
	indexes "github.com/starling-mail/starling/internal/search"
)

// Type assertions find these methods, and would fail silently after a change to one.
var (
	_ remembering                     = (*indexes.Memory)(nil)
	_ interface{ CloseWrite() error } = (*clientconn.Conn)(nil)
	_ interface{ NetConn() net.Conn } = (*clientconn.Conn)(nil) // for package park
)
