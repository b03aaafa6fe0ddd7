package cluster

import (
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestAbsences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		at := func(port uint16) netip.AddrPort { return netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), port) }
		var a absences
		var members []Member
		want := func(missing ...string) {
			t.Helper()
			if got := a.list(members); !slices.Equal(got, missing) {
				t.Errorf("%q, want %q", got, missing)
			}
		}
		a.depart(Member{})
		a.depart(Member{Name: "self", Self: true})
		a.depart(Member{Name: "drained", Gossip: at(1), Draining: true})
		want()
		a.tried([]seed{literal(at(1))})
		want("drained")

		a.depart(Member{Name: "n2", Gossip: at(2)})
		a.depart(Member{Name: "n3", Gossip: at(3)})
		a.depart(Member{Name: "n4", Gossip: at(4)})
		a.tried([]seed{literal(at(2)), literal(at(5)), literal(at(7))})
		members = []Member{{Name: "n7", Gossip: at(7)}} // has joined during the attempt
		want("192.0.2.1:5", "n2", "n3", "n4")

		a.arrive(Member{Name: "n3", Gossip: at(30)})
		a.arrive(Member{Name: "successor", Gossip: at(4)})
		a.arrive(Member{Name: "n5", Gossip: at(5)})
		want("n2")
		time.Sleep(departureMemory + time.Second)
		want("n2")
		a.tried(nil)
		want()

		if got, want := a.lost(), []netip.AddrPort{at(2)}; !slices.Equal(got, want) {
			t.Errorf("got the addresses %v to try, want %v", got, want)
		}
		time.Sleep(retryMemory)
		if got := a.lost(); len(got) != 0 {
			t.Errorf("got the addresses %v to try, want none", got)
		}
	})
}

func TestNodesThatMayHaveClients(t *testing.T) {
	address := netip.MustParseAddrPort("192.0.2.1:7946")
	for name, c := range map[string]struct {
		about         meta
		replaced      bool
		missing, lost bool
	}{
		"killed":              {about: meta{}, missing: true, lost: true},
		"closed":              {about: meta{closed: true}, missing: true},
		"lost while draining": {about: meta{draining: true}, missing: true, lost: true},
		"killed and replaced": {about: meta{}, replaced: true},
	} {
		member, err := parseMember("n2", address, c.about.append(nil))
		if err != nil {
			t.Fatal(err)
		}
		var a absences
		var members []Member
		if c.replaced {
			members = []Member{{Name: "n3", Gossip: address}}
		}
		a.depart(member)
		a.tried([]seed{literal(address)})
		missing, lost := a.list(members), a.mayHaveClients(members)
		if slices.Equal(missing, []string{"n2"}) != c.missing || (len(lost) > 0) != c.lost {
			t.Errorf("%s: got the missing nodes %q, and the lost ones %q", name, missing, lost)
		}
	}
}

// literal returns the seed for an IP address in the join list.
func literal(a netip.AddrPort) seed {
	return seed{host: a.Addr().String(), port: a.Port(), addresses: []netip.AddrPort{a}}
}
