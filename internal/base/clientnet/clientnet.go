// Package clientnet decides which addresses count as one client for throttles and limits.
package clientnet

import "net/netip"

// nat64 has the addresses under which a translator shows IPv4 clients (RFC 6052 §2.1).
var nat64 = netip.MustParsePrefix("64:ff9b::/96")

// Of returns the network that counts as one client. An IPv4 address counts alone, also behind NAT64.
// For IPv6 it is the /64, because one host can use all addresses in it. The result is only for
// counting: rules of access and logs use the address itself. It is invalid for an invalid address.
func Of(addr netip.Addr) netip.Prefix {
	addr = addr.Unmap().WithZone("")
	bits := 64
	if addr.Is4() || nat64.Contains(addr) {
		bits = addr.BitLen()
	}
	return netip.PrefixFrom(addr, bits).Masked()
}
