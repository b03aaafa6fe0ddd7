package imapserver

import (
	"net"

	"github.com/starling-mail/starling/imapserver/stream"
	"github.com/starling-mail/starling/internal/base/optional"
	indexes "github.com/starling-mail/starling/search"
)

// Type assertions find these methods, and would fail silently after a change to one.
var (
	_ remembering                     = (*indexes.Memory)(nil)
	_ optional.HalfCloser             = (*stream.Conn)(nil)
	_ interface{ NetConn() net.Conn } = (*stream.Conn)(nil) // for package park
)
