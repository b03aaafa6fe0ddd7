package frontend

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// minMissedProbes tolerates one lost probe of a closed window. The next one may take two minutes.
const minMissedProbes = 2

// overdueFor reports whether the client's machine has missed data or probes, and has acknowledged
// nothing for at least this long. A client that only stops reading still answers the probes.
func overdueFor(conn *net.TCPConn, silence time.Duration) (overdue bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // it fails only if the socket is closed
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return
		}
		missed := info.Retransmits > 0 || info.Probes >= minMissedProbes
		sinceLastAck := time.Duration(info.Last_ack_recv) * time.Millisecond
		overdue = missed && sinceLastAck >= silence
	})
	return overdue
}
