package cluster

import (
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
)

// TestAdvertised checks the choice of the advertised address on machines with various interfaces.
func TestAdvertised(t *testing.T) {
	docker := hostAddress{netip.MustParseAddr("172.17.0.1"), "docker0"}
	at := func(link, address string) hostAddress { return hostAddress{netip.MustParseAddr(address), link} }
	for name, c := range map[string]struct {
		bound  string
		join   []string
		routes map[string]string // source address of packets, by destination
		here   []hostAddress
		want   string
	}{
		"it is in the join list": {bound: "0.0.0.0", join: []string{"10.0.0.2", "10.0.0.1"}, routes: map[string]string{"10.0.0.2": "10.0.0.9", "10.0.0.1": "10.0.0.1"},
			want: "10.0.0.1"},
		"by the way to the others": {bound: "0.0.0.0", join: []string{"203.0.113.2"}, routes: map[string]string{"203.0.113.2": "203.0.113.1"},
			here: []hostAddress{docker, at("eth0", "203.0.113.1")}, want: "203.0.113.1"},
		"one of the others is unreachable": {bound: "0.0.0.0", join: []string{"10.9.0.1", "10.0.0.2"}, routes: map[string]string{"10.0.0.2": "10.0.0.1"}, want: "10.0.0.1"},
		"IPv6 alone":                       {bound: "0.0.0.0", join: []string{"2001:db8::2"}, routes: map[string]string{"2001:db8::2": "2001:db8::1"}, here: []hostAddress{at("eth0", "10.0.0.1")}, want: "2001:db8::1"},
		"both families": {bound: "0.0.0.0", join: []string{"n2=2001:db8::2,10.0.0.2"},
			routes: map[string]string{"2001:db8::2": "2001:db8::1", "10.0.0.2": "10.0.0.1"}, want: "10.0.0.1"},
		"the family of the others": {bound: "0.0.0.0", join: []string{"n1=10.0.0.1", "n2=2001:db8::2"},
			routes: map[string]string{"2001:db8::2": "2001:db8::1", "10.0.0.1": "10.0.0.1"}, want: "2001:db8::1"},
		"a machine without IPv4": {bound: "0.0.0.0", here: []hostAddress{at("lo", "127.0.0.1"), at("eth0", "fd00::1")}, want: "fd00::1"},
		"its own name is loopback": {bound: "0.0.0.0", join: []string{"n1=127.0.1.1"}, routes: map[string]string{"127.0.1.1": "127.0.0.1"},
			here: []hostAddress{at("eth0", "10.0.0.1")}, want: "10.0.0.1"},
		"other names do not resolve": {bound: "0.0.0.0", join: []string{"127.0.0.1", "n2="}, routes: map[string]string{"127.0.0.1": "127.0.0.1"},
			here: []hostAddress{at("eth0", "10.0.0.1")}, want: "10.0.0.1"},
		"no network yet":                 {bound: "0.0.0.0", join: []string{"n1=127.0.1.1"}, routes: map[string]string{"127.0.1.1": "127.0.0.1"}, want: "127.0.0.1"},
		"IPv6 too":                       {bound: "::", join: []string{"2001:db8::2"}, routes: map[string]string{"2001:db8::2": "2001:db8::1"}, want: "2001:db8::1"},
		"all on one machine":             {bound: "0.0.0.0", join: []string{"127.0.0.1"}, routes: map[string]string{"127.0.0.1": "127.0.0.1"}, here: []hostAddress{at("eth0", "10.0.0.1")}, want: "127.0.0.1"},
		"beside Docker":                  {bound: "0.0.0.0", here: []hostAddress{docker, at("br-0123456789ab", "172.18.0.1"), at("eth0", "192.168.1.7")}, want: "192.168.1.7"},
		"a bridge of the machine itself": {bound: "0.0.0.0", here: []hostAddress{docker, at("br0", "192.168.1.7")}, want: "192.168.1.7"},
		"only a public address":          {bound: "::", here: []hostAddress{at("lo", "127.0.0.1"), docker, at("eth0", "203.0.113.1"), at("eth0", "fe80::1")}, want: "203.0.113.1"},
		"private before public":          {bound: "0.0.0.0", here: []hostAddress{at("eth0", "203.0.113.1"), at("eth1", "10.0.0.1")}, want: "10.0.0.1"},
		"nothing but containers":         {bound: "0.0.0.0", here: []hostAddress{at("lo", "127.0.0.1"), docker}},
		"no address":                     {bound: "::", here: []hostAddress{at("lo", "::1")}},
	} {
		t.Run(name, func(t *testing.T) {
			s := surroundings{bound: netip.MustParseAddr(c.bound), seeds: seedsOf(c.join...), sourceFor: routes(c.routes), here: c.here}
			chosen, err := s.choose(candidate{})
			got := chosen.address
			if c.want == "" {
				if err == nil || !strings.Contains(err.Error(), "cluster.advertise_gossip") {
					t.Errorf("%s, %v", got, err)
				}
			} else if err != nil || got.String() != c.want {
				t.Errorf("%s, %v; want %s", got, err, c.want)
			}
		})
	}
}

// TestUnspecified shows that a node that is bound to an unspecified address advertises an address
// that other nodes can reach.
func TestUnspecified(t *testing.T) {
	for _, gossip := range []string{"0.0.0.0:0", "[::]:0"} {
		all := startAll(t, 2, 64, func(i int, o *Options) {
			o.Gossip, o.Stream = gossip, gossip
			if i == 0 {
				o.Join = []string{"127.0.0.1:1"} // no node is there
			}
		})
		for _, m := range all[0].Members() {
			if !m.Gossip.Addr().IsLoopback() {
				t.Errorf("%s: %s is at %s", gossip, m.Name, m.Gossip)
			}
		}
	}
}

// seedsOf returns seeds for IP addresses, and for names in the form "name=address,address".
func seedsOf(items ...string) []seed {
	var seeds []seed
	for _, item := range items {
		host, addresses, isName := strings.Cut(item, "=")
		if !isName {
			addresses = host
		}
		s := seed{host: host, port: DefaultPort}
		for _, a := range strings.FieldsFunc(addresses, func(r rune) bool { return r == ',' }) {
			s.addresses = append(s.addresses, netip.AddrPortFrom(netip.MustParseAddr(a), DefaultPort))
		}
		seeds = append(seeds, s)
	}
	return seeds
}

// routes returns a sourceFunc for a table of source addresses by destination.
func routes(table map[string]string) sourceFunc {
	return func(to netip.Addr) netip.Addr {
		a, _ := netip.ParseAddr(table[to.String()])
		return a
	}
}

// TestChooseAgain shows which new facts change the advertised address, and which do not.
func TestChooseAgain(t *testing.T) {
	table := map[string]string{
		"127.0.0.1": "127.0.0.1",
		"10.0.0.1":  "10.0.0.1", "10.0.0.2": "10.0.0.1",
		"10.1.0.1": "10.1.0.1", "10.1.0.2": "10.1.0.1",
	}
	here := []hostAddress{{netip.MustParseAddr("10.0.0.1"), "eth0"}, {netip.MustParseAddr("10.1.0.1"), "eth1"}}
	for name, c := range map[string]struct {
		current string
		basis   basis
		join    []string
		member  string
		want    string
	}{
		"names resolve at last":         {"10.0.0.1", guessed, []string{"n2=10.1.0.2"}, "", "10.1.0.1"},
		"a node joins by another route": {"10.0.0.1", guessed, nil, "10.1.0.2", "10.1.0.1"},
		"a remote node joins":           {"127.0.0.1", guessed, []string{"127.0.0.1"}, "10.0.0.2", "10.0.0.1"},
		"the network comes up":          {"127.0.0.1", lastResort, []string{"n1=127.0.0.1"}, "", "10.0.0.1"},
		"the machine loses the address": {"10.9.0.1", listed, nil, "", "10.0.0.1"},
		"the own name moves":            {"10.0.0.1", listed, []string{"n1=10.1.0.1"}, "", "10.1.0.1"},
		"DNS fails":                     {"10.1.0.1", routed, []string{"n2="}, "", "10.1.0.1"},
		"DNS fails beside a member":     {"10.1.0.1", listed, []string{"n1="}, "10.0.0.2", "10.1.0.1"},
		"DNS changes its order":         {"10.1.0.1", routed, []string{"n2=10.0.0.2,10.1.0.2"}, "", "10.1.0.1"},
		"a further interface":           {"10.1.0.1", guessed, nil, "", "10.1.0.1"},
	} {
		s := surroundings{bound: netip.IPv4Unspecified(), seeds: seedsOf(c.join...), sourceFor: routes(table), here: here}
		if c.member != "" {
			s.members = []Member{{Gossip: netip.AddrPortFrom(netip.MustParseAddr(c.member), DefaultPort)}}
		}
		got, err := s.choose(candidate{netip.MustParseAddr(c.current), c.basis})
		if err != nil || got.address.String() != c.want {
			t.Errorf("%s: got %s, %v; want %s", name, got.address, err, c.want)
		}
	}
}

// TestNewAddress shows that a running node moves to another address, and that the other node follows.
func TestNewAddress(t *testing.T) {
	for name, lanes := range map[string]Lanes{"streams": Streams, "broadcasts": Broadcasts} {
		t.Run(name, func(t *testing.T) {
			var address atomic.Pointer[netip.Addr]
			address.Store(new(netip.MustParseAddr("127.0.0.1")))
			keys := []Key{NewKey()}
			first := start(t, Options{Name: "n1", Keys: keys, Lanes: lanes, Answer: echo}, 64)
			o := Options{Name: "n2", Keys: keys, Lanes: lanes, Answer: echo, Gossip: "0.0.0.0:0", Stream: "0.0.0.0:0"}
			o.Join = []string{first.GossipAddress().String()}
			second := startWith(t, o, 64, func(n *Node) {
				n.tcpNetwork().machine = machine{
					addresses: func() ([]hostAddress, error) { return nil, nil },
					sourceFor: func(netip.Addr) netip.Addr { return *address.Load() },
				}
			})
			awaitOthers(t, first, "n2")

			moved := netip.MustParseAddr("127.0.0.9")
			address.Store(&moved)
			await(t, "a reply from the new address", func() bool {
				members := first.Members()
				if len(members) != 2 || members[1].Gossip.Addr() != moved {
					return false
				}
				_, err := first.Ask(t.Context(), "n2", ofSize(8, 0))
				return err == nil
			})
			await(t, "no missing node", func() bool { return len(first.Missing())+len(second.Missing()) == 0 })
		})
	}
}
