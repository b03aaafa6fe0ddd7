// Package testhost runs servers as child processes on loopback addresses. It provides free ports
// and a certificate, waits until a server is ready, stops it, and keeps its log.
package testhost

import (
	"context"
	"fmt"
	"net"
	"time"
)

// FreeAddr is [FreeAddrOf] for 127.0.0.1.
func FreeAddr() (string, error) { return FreeAddrOf("127.0.0.1") }

// FreeAddrOf returns host, an IPv4 address of this machine, with a free port. On Linux the port
// stays reserved while this process runs: a server may listen there, stop and start again.
// Meanwhile the system assigns the port to no other process, not even as the local end of a
// connection. The port is also free for UDP, which gossip needs, but cannot be reserved for it.
func FreeAddrOf(host string) (string, error) {
	ip := net.ParseIP(host).To4()
	if ip == nil {
		return "", fmt.Errorf("%q is not an IPv4 address", host)
	}
	const attempts = 20
	for range attempts {
		port, err := keepPort([4]byte(ip))
		if err != nil {
			return "", fmt.Errorf("no free port on %s: %w", host, err)
		}
		if isFreeForUDP(ip, port) {
			return fmt.Sprintf("%s:%d", host, port), nil
		}
	}
	return "", fmt.Errorf("no port on %s is free for both TCP and UDP", host)
}

// isFreeForUDP is needed because the system assigns the ports of TCP and UDP independently.
func isFreeForUDP(ip net.IP, port int) bool {
	c, err := net.ListenUDP("udp", &net.UDPAddr{IP: ip, Port: port})
	if err != nil {
		return false
	}
	return c.Close() == nil
}

// await returns when the address addr accepts connections. If ctx ends first, it returns the cause.
func await(ctx context.Context, network, addr string) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		var d net.Dialer
		c, err := d.DialContext(ctx, network, addr)
		if err == nil {
			return c.Close()
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("nothing listens on %s: %w", addr, context.Cause(ctx))
		case <-tick.C:
		}
	}
}
