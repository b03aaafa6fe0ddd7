package cluster

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

func TestStatsOfFormerMembers(t *testing.T) {
	address := netip.MustParseAddrPort("192.0.2.1:7946")
	for name, c := range map[string]struct {
		drained, isSeed, stillSends bool
		since                       time.Duration
		want                        int
	}{
		"drained":                  {drained: true},
		"drained, stream open":     {drained: true, stillSends: true, want: 1},
		"drained, in Options.Join": {drained: true, isSeed: true, want: 1},
		"lost":                     {since: departureMemory / 2, want: 1},
		"lost long ago":            {since: 2 * departureMemory},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &Node{members: newMembers("n1", zerolog.Nop()), inbounds: map[string]*inbound{"n2": {}}}
			n.members.absences.depart(Member{Name: "n2", Gossip: address, Draining: c.drained})
			if c.isSeed {
				n.members.absences.tried([]seed{literal(address)})
			}
			if c.stillSends {
				n.inbounds["n2"].open.Add(1)
			}
			time.Sleep(c.since)
			peers := n.Stats().Peers
			if len(peers) != c.want || len(peers) > 0 && peers[0].Connected {
				t.Errorf("%s: got the peers %+v, want %d that are not connected", name, peers, c.want)
			}
		})
	}
}
