// Package shortage recognises connections that have failed because this machine lacks files or local
// ports. Such a failure says nothing about the other side.
package shortage

import (
	"errors"
	"net"
	"syscall"
)

// Is reports whether err is a lack of files or of local ports.
func Is(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || OfPorts(err)
}

// OfPorts reports whether a TCP connection has found no free local port.
func OfPorts(err error) bool {
	dial, ok := errors.AsType[*net.OpError](err)
	if !ok || !errors.Is(dial, syscall.EADDRNOTAVAIL) {
		return false
	}
	remote, ok := dial.Addr.(*net.TCPAddr)
	return ok && hasSourceAddress(remote)
}

// hasSourceAddress excludes the other cause of EADDRNOTAVAIL, such as ::1 on a machine without IPv6. UDP has
// ports of its own, and sends nothing when it connects.
func hasSourceAddress(remote *net.TCPAddr) bool {
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(remote.AddrPort()))
	if err != nil {
		return errors.Is(err, syscall.EAGAIN) // it has no free port either
	}
	c.Close()
	return true
}
