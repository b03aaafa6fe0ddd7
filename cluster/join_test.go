package cluster

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

// A zone is a Resolver with addresses by name. All names are also the targets of any SRV record.
type zone map[string]string

func (z zone) LookupNetIP(_ context.Context, _, host string) (list []netip.Addr, _ error) {
	for a := range strings.FieldsSeq(z[host]) {
		list = append(list, netip.MustParseAddr(a))
	}
	if len(list) == 0 {
		return nil, errors.New("no such host")
	}
	return list, nil
}

func (z zone) LookupSRV(context.Context, string, string, string) (_ string, list []*net.SRV, _ error) {
	for host := range z {
		list = append(list, &net.SRV{Target: host + ".", Port: DefaultPort})
	}
	return "", list, nil
}

// TestWhoIsMissing shows that nodes are missing, and not the further addresses of their names.
func TestWhoIsMissing(t *testing.T) {
	for name, c := range map[string]struct {
		zone zone
		want []string
	}{
		"the own name is loopback":    {zone{"alias.example": "127.0.1.1"}, nil},
		"a further family":            {zone{"alias.example": "2001:db8::2 192.0.2.2"}, nil},
		"only another address":        {zone{"n2.example": "198.51.100.2"}, nil},
		"a retired target":            {zone{"n2.example": "192.0.2.2", "n9.example": ""}, nil},
		"a node with two addresses":   {zone{"n2.example": "192.0.2.2", "n3.example": "2001:db8::3 192.0.2.3"}, []string{"n3.example"}},
		"a name that begins the same": {zone{"n22.example": "192.0.2.22"}, []string{"n22.example"}},
	} {
		n := &Node{network: deadEnd{}, members: newMembers("n1", zerolog.Nop()), log: zerolog.Nop()}
		n.o.Join, n.o.Resolver = []string{"srv:_starling._tcp.example"}, c.zone
		n.members.present("n1", netip.MustParseAddrPort("192.0.2.1:7946"), (&meta{}).append(nil))
		n.members.present("n2", netip.MustParseAddrPort("192.0.2.2:7946"), (&meta{}).append(nil))
		n.joinMissing(t.Context())
		if got := n.Missing(); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// TestAloneBehindOneName: the name in Options.Join has this node's address among those of the others.
func TestAloneBehindOneName(t *testing.T) {
	for addresses, want := range map[string]bool{"192.0.2.1 203.0.113.77": true, "192.0.2.1 127.0.1.1": false, "192.0.2.1": false} {
		n := &Node{network: deadEnd{}, members: newMembers("n1", zerolog.Nop()), log: zerolog.Nop()}
		n.o.Join, n.o.Resolver = []string{"all.example"}, zone{"all.example": addresses}
		n.members.present("n1", netip.MustParseAddrPort("192.0.2.1:7946"), (&meta{}).append(nil))
		n.joinMissing(t.Context())
		if got := !n.isolation.since.IsZero(); got != want {
			t.Errorf("%s: alone is %t, want %t", addresses, got, want)
		}
	}
}

// TestWhomToTry shows that a node tries each target that resolves and each lost member, once.
func TestWhomToTry(t *testing.T) {
	at := func(host string) netip.AddrPort { return netip.AddrPortFrom(netip.MustParseAddr(host), DefaultPort) }
	network := &joinRecorder{}
	n := &Node{network: network, members: newMembers("n1", zerolog.Nop()), log: zerolog.Nop()}
	n.o.Join = []string{"srv:_starling._tcp.example", "192.0.2.2"}
	n.o.Resolver = zone{"n1.example": "192.0.2.1", "n2.example": "192.0.2.2", "n9.example": ""}
	n.members.present("n1", at("192.0.2.1"), (&meta{}).append(nil))
	n.members.present("lost", at("192.0.2.3"), (&meta{}).append(nil))
	n.members.present("drained", at("192.0.2.4"), (&meta{draining: true}).append(nil))
	n.members.gone("lost")
	n.members.gone("drained")
	n.joinMissing(t.Context())
	if want := []netip.AddrPort{at("192.0.2.2"), at("192.0.2.3")}; !slices.Equal(network.at, want) {
		t.Errorf("got %v, want %v", network.at, want)
	}
}

// TestRejoinWithoutSeed: a member that was lost is found again, although neither node lists the other.
func TestRejoinWithoutSeed(t *testing.T) {
	all := startAll(t, 3, 64, nil)
	all[0].stop()
	options := all[2].o
	options.Join = nil
	all[2].stop()
	await(t, "a cluster of one", func() bool { return len(all[1].Members()) == 1 })
	awaitStreams(t, all[1], start(t, options, 64))
}
