//go:build !linux

package clientconn

import "time"

// Stalled returns false: it is implemented only for Linux.
func (c *Conn) Stalled() bool { return false }

// Delivery returns zero values: it is implemented only for Linux.
func (c *Conn) Delivery() (lastSent time.Time, waits bool) { return time.Time{}, false }
