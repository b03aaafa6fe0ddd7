//go:build !linux

package imapclient

import (
	"net"
	"time"
)

// adaptKeepalive does nothing: only Linux has a limit for unconfirmed data.
func adaptKeepalive(net.Conn, time.Duration) (waits bool) { return false }
