//go:build !linux

package frontend

import (
	"net"
	"time"
)

// overdueFor returns false: on this system, only TCP's own limits end a dead client's connection.
func overdueFor(*net.TCPConn, time.Duration) bool { return false }
