package clientconn

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	// stalledAfter is the time for which a client may accept none of the data that waits for it.
	stalledAfter = 3 * time.Second
	// stalledRetransmits take at least three seconds.
	stalledRetransmits = 4
)

// Delivery returns when the kernel has last sent data to the client, and whether the client's system still lacks
// data that was written. The results are zero if they are unknown. Any goroutine may call it.
func (c *Conn) Delivery() (lastSent time.Time, waits bool) {
	c.control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil || info.State == unix.BPF_TCP_CLOSE {
			return
		}
		lastSent = time.Now().Add(-time.Duration(info.Last_data_sent) * time.Millisecond)
		waits = info.Notsent_bytes > 0 || info.Unacked > 0
	})
	return lastSent, waits
}

// Stalled reports whether the client has stopped accepting the data that waits for it: it does not
// read, or its network is gone. It asks the kernel, whose buffer can take megabytes before a Write
// blocks, but only if data may be waiting. Any goroutine may call it.
func (c *Conn) Stalled() (stalled bool) {
	writes := c.writes.Load()
	if writes == c.delivered.Load() {
		return false
	}
	c.control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil || info.Notsent_bytes == 0 && info.Unacked == 0 {
			c.delivered.Store(writes)
			return
		}
		lastSent := time.Duration(info.Last_data_sent) * time.Millisecond
		stalled = info.Notsent_bytes > 0 && lastSent >= stalledAfter || info.Retransmits >= stalledRetransmits
	})
	return stalled
}
