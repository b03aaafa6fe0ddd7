package console

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// A client is the browser that has sent a request.
type client struct {
	address netip.Addr
	// known is false if a web server that is not in Options.Proxies has passed the request on. Then
	// address belongs to that web server. With X-Real-IP alone, it is true if the address is irrelevant.
	known bool
	https bool // between the browser and the first web server
}

func (s *Server) clientOf(r *http.Request) client {
	peer, _ := netip.ParseAddrPort(r.RemoteAddr) // net/http has written it
	c := client{address: plain(peer.Addr()), known: true, https: r.TLS != nil}
	hops := strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")
	forwarded := hops[0] != "" || len(hops) > 1 || r.Header.Get("Forwarded") != ""
	realIP := r.Header.Get("X-Real-IP")
	if !forwarded && realIP != "" {
		c.known = s.allowsAnyAddress(realIP)
		return c
	}
	if !contains(s.o.Proxies, c.address) {
		c.known = !forwarded
		return c
	}
	// The browser may have sent a list of its own. So only addresses that proxies have added count.
	for _, hop := range slices.Backward(hops) {
		address, err := netip.ParseAddr(strings.TrimSpace(hop))
		if err != nil {
			c.known = false
			return c
		}
		c.address = plain(address)
		if !contains(s.o.Proxies, c.address) {
			break
		}
	}
	c.https = c.https || r.Header.Get("X-Forwarded-Proto") == "https"
	return c
}

// allowsAnyAddress reports whether Options.AdminsFrom has all addresses of the family of realIP.
func (s *Server) allowsAnyAddress(realIP string) bool {
	allows := func(a netip.Addr) bool {
		return slices.ContainsFunc(s.o.AdminsFrom, func(p netip.Prefix) bool { return p.Bits() == 0 && p.Contains(a) })
	}
	address, err := netip.ParseAddr(realIP)
	if err != nil {
		return allows(netip.IPv4Unspecified()) && allows(netip.IPv6Unspecified())
	}
	return allows(plain(address))
}

func plain(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }

func contains(list []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(list, func(p netip.Prefix) bool { return p.Contains(a) })
}
