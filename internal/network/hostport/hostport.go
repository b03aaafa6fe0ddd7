// Package hostport splits addresses that may lack a port.
package hostport

import (
	"net"
	"net/url"
	"strings"
)

// Host returns the host of an address with or without a port.
func Host(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return strings.Trim(address, "[]")
	}
	return host
}

// Port returns the port of host:port, or "" if the address has none.
func Port(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

// ServerHost returns the host of a server that a user has named: a URL, host:port or a host.
func ServerHost(server string) string {
	u, err := url.Parse(server)
	if err == nil && u.Host != "" {
		return u.Hostname()
	}
	host, _, err := net.SplitHostPort(server)
	if err != nil {
		return server
	}
	return host
}
