package cluster

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// A hostAddress is an address of this machine.
type hostAddress struct {
	netip.Addr
	iface string // interface name
}

// containerInterface matches the names of the interfaces by which this machine reaches its own
// containers and virtual machines. An address of such an interface cannot be advertised, because
// other machines use the same address for their own containers.
var containerInterface = lazy.Regexp(`^(docker|podman|nerdctl|cni|veth|virbr|vnet|lxcbr|lxdbr` +
	`|flannel|cali|cilium|weave|kube|br-[0-9a-f]{12}$)`)

// A sourceFunc returns the source address of packets to an address, or an invalid address if there
// is no route.
type sourceFunc func(to netip.Addr) netip.Addr

// A machine tells its current addresses and routes.
type machine struct {
	addresses func() ([]hostAddress, error)
	sourceFor sourceFunc
}

// A basis is the reason for which an address may be advertised. Higher ones are more reliable.
type basis int

const (
	lastResort basis = iota // loopback, since the machine has no other address yet
	guessed                 // the machine has the address
	routed                  // packets to another node have the address as their source
	listed                  // the join list has the address
)

// A candidate is an address that this node may advertise.
type candidate struct {
	address netip.Addr
	basis   basis
}

// surroundings are the facts from which a node chooses its address.
type surroundings struct {
	bound     netip.Addr // 0.0.0.0 or ::; both accept both families
	seeds     []seed
	members   []Member
	sourceFor sourceFunc
	here      []hostAddress // beginning with the default interface
}

// choose returns the address to advertise. It keeps the current one, which is zero at the start,
// unless the machine has lost it or the facts speak against it. A failure of DNS is no such fact.
func (s *surroundings) choose(current candidate) (candidate, error) {
	candidates := s.candidates()
	if len(candidates) == 0 {
		return candidate{}, s.noAddress()
	}
	best := candidates[0]
	for _, c := range candidates {
		if c.address == current.address && c.basis >= min(best.basis, routed) {
			return candidate{c.address, max(c.basis, current.basis)}, nil
		}
	}
	isStillHere := slices.ContainsFunc(s.here, func(a hostAddress) bool { return a.Addr == current.address })
	if isStillHere && !current.address.IsLoopback() && current.basis > best.basis {
		return current, nil
	}
	return best, nil
}

// candidates returns the addresses that may be advertised, the best one first.
func (s *surroundings) candidates() []candidate {
	var seeds, members []netip.Addr
	for _, seed := range s.seeds {
		for _, a := range seed.addresses {
			seeds = append(seeds, a.Addr())
		}
	}
	for _, m := range s.members {
		if !m.Self {
			members = append(members, m.Gossip.Addr())
		}
	}
	list := s.toward(seeds)
	if len(list) == 0 {
		list = s.toward(members)
	}
	list = append(list, s.guesses()...)

	at := slices.IndexFunc(seeds, func(a netip.Addr) bool { return s.sourceFor(a).IsLoopback() })
	if at < 0 {
		return list
	}
	loopback := s.sourceFor(seeds[at])
	mayBeRemote := func(s seed) bool { return !s.meansLoopback() }
	isRemote := func(a netip.Addr) bool { return !a.IsLoopback() }
	if !slices.ContainsFunc(s.seeds, mayBeRemote) && !slices.ContainsFunc(members, isRemote) {
		return slices.Insert(list, 0, candidate{loopback, guessed}) // all nodes are on this machine
	}
	return append(list, candidate{loopback, lastResort})
}

// toward returns the candidates that follow from the addresses of nodes, which may include this one.
func (s *surroundings) toward(nodes []netip.Addr) []candidate {
	var own, sources []candidate
	for _, to := range nodes {
		from := s.sourceFor(to)
		switch {
		case !from.IsValid() || from.IsLoopback() || from.IsLinkLocalUnicast():
		case from == to:
			own = append(own, candidate{from, listed})
		default:
			sources = append(sources, candidate{from, routed})
		}
	}
	if len(sources) > 0 { // the other nodes decide the family
		own = slices.DeleteFunc(own, func(c candidate) bool {
			return !slices.ContainsFunc(sources, func(other candidate) bool { return other.address.Is4() == c.address.Is4() })
		})
	}
	list := append(own, sources...)
	if s.bound.Is4() {
		slices.SortStableFunc(list, func(a, b candidate) int { return order(a.address.Is4(), b.address.Is4()) })
	}
	return list
}

// guesses returns the addresses of this machine, private ones first.
func (s *surroundings) guesses() []candidate {
	var list []candidate
	for _, a := range s.here {
		if !a.IsLoopback() && !a.IsLinkLocalUnicast() && !containerInterface().MatchString(a.iface) {
			list = append(list, candidate{a.Addr, guessed})
		}
	}
	slices.SortStableFunc(list, func(a, b candidate) int { return order(a.address.IsPrivate(), b.address.IsPrivate()) })
	if s.bound.Is4() {
		slices.SortStableFunc(list, func(a, b candidate) int { return order(a.address.Is4(), b.address.Is4()) })
	}
	return list
}

func (s *surroundings) noAddress() error {
	var all []string
	for _, a := range s.here {
		if !a.IsLoopback() && !a.IsLinkLocalUnicast() {
			all = append(all, fmt.Sprintf("%s (%s)", a.Addr, a.iface))
		}
	}
	const format = "cannot choose the address to advertise: set cluster.advertise_gossip; addresses of this machine: %s"
	return fmt.Errorf(format, cmp.Or(strings.Join(all, ", "), "none"))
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
