//go:build !linux

package rawio

import "net"

// HasInput is always false.
func HasInput(net.Conn) bool { return false }

// AwaitInput returns at once.
func AwaitInput(net.Conn) error { return nil }
