package imapclient

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// adaptKeepalive lifts the limit for unconfirmed data while the server only pauses, and otherwise sets
// it. It reports whether any data waits for the server.
func adaptKeepalive(c net.Conn, limit time.Duration) (waits bool) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // it fails only if the socket is closed
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return
		}
		waits = info.Notsent_bytes > 0 || info.Unacked > 0
		if pauses(info) {
			limit = 0
		}
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(limit.Milliseconds()))
	})
	return waits
}

// pauses reports whether the peer has closed its window, but answers TCP's zero-window probes.
// One probe may be on its way.
func pauses(info *unix.TCPInfo) bool {
	return info.Notsent_bytes > 0 && info.Unacked == 0 && info.Probes <= 1
}
