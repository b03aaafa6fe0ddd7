package node

import (
	"fmt"
	"slices"
	"syscall"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
)

// connectionRoom returns the number of client connections for which the process has enough file
// descriptors, or 0 if the limit is unknown. It subtracts the reserved descriptors, which the
// store, delivery, other nodes and administration need, but never more than half of the limit. Go
// has already raised the soft limit to the hard limit.
func connectionRoom(reserved int) int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return 0
	}
	return roomOf(uint64(limit.Cur), reserved)
}

func roomOf(limit uint64, reserved int) int {
	const most = 1 << 30 // "unlimited" is a huge number
	limit = min(limit, most)
	return int(limit) - min(reserved, int(limit)/2)
}

// warnOfRoom logs a warning if the process cannot have as many connections as configured.
// room is the number of files for clients.
func warnOfRoom(log zerolog.Logger, room int, c *config.Config) {
	if slices.ContainsFunc(c.Upstreams, func(u config.Upstream) bool { return u.Mode == config.ModeRelay }) {
		room /= 2 // a relayed client has a second socket, to its backend
	}
	connections := c.IMAP.MaxConnections
	if room == 0 || room >= connections {
		return
	}
	log.Warn().Int("max_connections", connections).Int("possible", room).
		Msg(fmt.Sprintf("the system allows too few open files for imap.max_connections: "+
			"beyond %d connections, clients that are not logged in are disconnected "+
			"(raise LimitNOFILE= of the systemd unit, or ulimit -n)", room))
}
