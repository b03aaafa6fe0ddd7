package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A hostAddress is an address of this machine.
type hostAddress struct {
	netip.Addr
	iface string // interface name
}

// containerInterface matches the names of the interfaces by which this machine reaches its own
// containers and virtual machines. An address of such an interface cannot be advertised, because
// other machines use the same address for their own containers.
var containerInterface = regexp.MustCompile(`^(docker|podman|nerdctl|cni|veth|virbr|vnet|lxcbr|lxdbr` +
	`|flannel|cali|cilium|weave|kube|br-[0-9a-f]{12}$)`)

// A sourceFunc returns the source address of packets to an address, or an invalid address if there
// is no route.
type sourceFunc func(to netip.Addr) netip.Addr

// advertised returns the gossip address to advertise. This is the bound address, unless it is
// unspecified. In that case, advertised returns the first of these addresses that exists:
//
//   - an address of this machine that is in the join list
//   - the source address of packets to a node in the join list
//   - a private address of this machine
//   - a public address of this machine
//
// here lists the addresses of this machine, beginning with the default interface.
func advertised(bound netip.Addr, joinList []netip.Addr, sourceFor sourceFunc, here []hostAddress) (netip.Addr, error) {
	if !bound.IsUnspecified() {
		return bound, nil
	}
	usable := func(a netip.Addr) bool { return a.IsValid() && (a.Is4() || bound.Is6()) && !a.IsLinkLocalUnicast() }
	var routed, loopback netip.Addr
	for _, to := range joinList {
		a := sourceFor(to)
		switch {
		case !usable(a):
		case a.IsLoopback():
			loopback = a
		case a == to:
			return a, nil
		case !routed.IsValid():
			routed = a
		}
	}
	if a := cmp.Or(routed, loopback); a.IsValid() { // with only loopback, all nodes are on this machine
		return a, nil
	}
	var private, public []netip.Addr
	var all []string
	for _, a := range here {
		if a.IsLoopback() || a.IsLinkLocalUnicast() {
			continue
		}
		all = append(all, fmt.Sprintf("%s (%s)", a.Addr, a.iface))
		switch {
		case !usable(a.Addr) || containerInterface.MatchString(a.iface):
		case a.IsPrivate():
			private = append(private, a.Addr)
		default:
			public = append(public, a.Addr)
		}
	}
	if list := append(private, public...); len(list) > 0 {
		return list[0], nil
	}
	const format = "cannot choose the address to advertise: set cluster.advertise_gossip; addresses of this machine: %s"
	return netip.Addr{}, fmt.Errorf(format, cmp.Or(strings.Join(all, ", "), "none"))
}

// advertise chooses the gossip address that this node advertises if bound is unspecified. The choice
// depends on the current interfaces and routes.
func (t *tcpNetwork) advertise(ctx context.Context, bound netip.Addr) (netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var others []netip.Addr
	for _, item := range t.o.Join {
		list, err := addresses(ctx, t.o.Resolver, item)
		if err != nil {
			t.log.Debug().Err(err).Str("join", item).
				Msg("cannot look up a node to join; choosing the address to advertise without it")
		}
		for _, a := range list {
			others = append(others, a.Addr())
		}
	}
	here, err := machineAddresses()
	if err != nil {
		return netip.Addr{}, err
	}
	a, err := advertised(bound, others, source, here)
	if err == nil {
		t.log.Info().Stringer("address", a).Msg("advertising this address for gossip; cluster.advertise_gossip changes it")
	}
	return a, err
}

// source returns the source address of packets to an address. It sends nothing: connecting a UDP
// socket only looks up the route.
func source(to netip.Addr) netip.Addr {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, DefaultPort)))
	if err != nil {
		return netip.Addr{}
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}

// machineAddresses returns the addresses of this machine: IPv4 before IPv6, and the default
// interface before others.
func machineAddresses() (list []hostAddress, err error) {
	links, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	name := defaultInterface()
	slices.SortStableFunc(links, func(a, b net.Interface) int { return order(a.Name == name, b.Name == name) })
	for _, l := range links {
		if l.Flags&net.FlagUp == 0 {
			continue
		}
		found, err := l.Addrs()
		if err != nil {
			return nil, err
		}
		for _, a := range found {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				list = append(list, hostAddress{p.Addr().Unmap(), l.Name})
			}
		}
	}
	slices.SortStableFunc(list, func(a, b hostAddress) int { return order(a.Is4(), b.Is4()) })
	return list, nil
}

// defaultInterface returns the interface of the IPv4 default route, or "" where there is no
// /proc/net/route.
func defaultInterface() string {
	b, _ := os.ReadFile("/proc/net/route")
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) > 1 && f[1] == "00000000" { // interface, destination
			return f[0]
		}
	}
	return ""
}

// order compares two values for sorting: true comes before false.
func order(a, b bool) int { return int(flagByte(b)) - int(flagByte(a)) }
