package node

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

func TestNamesake(t *testing.T) {
	first, second := netip.MustParseAddrPort("192.0.2.1:7946"), netip.MustParseAddrPort("192.0.2.2:7946")
	seen := time.Now()
	conflict := cluster.Conflict{Name: "n2", Addresses: [2]netip.AddrPort{first, second}, At: seen}
	for name, c := range map[string]struct {
		member netip.AddrPort
		later  time.Duration
		want   string
	}{
		"both run":                      {first, time.Second, "n2 at 192.0.2.2:7946"},
		"the second has stopped":        {first, namesakeWindow + time.Second, ""},
		"the second has taken the name": {second, time.Second, ""},
	} {
		members := []cluster.Member{{Name: "n2", Gossip: c.member}}
		if got := namesake(conflict, members, seen.Add(c.later)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// TestNodeReturnsWithOtherKey: a node that has stopped is not absent, until it is back with a wrong key.
func TestNodeReturnsWithOtherKey(t *testing.T) {
	t.Parallel()
	key := cluster.NewKey()
	store := new(SharedStore)
	n2 := runMember(t, "n2", key, store)
	n1 := runMember(t, "n1", key, store, n2)
	testwait.Until(t, "the nodes are connected", func() bool { return len(n1.member.Peers().Others()) == 1 })

	n2.stop()
	testwait.Until(t, "n2 is missing", func() bool { return slices.Contains(n1.member.Missing(), "n2") })
	if got := n1.absentNodes(); len(got) != 0 {
		t.Errorf("after a clean stop: got %q, want no absent node", got)
	}

	runMember(t, "n2", cluster.NewKey(), store, n1)
	testwait.Until(t, "n2 is absent", func() bool {
		return slices.Equal(n1.absentNodes(), []string{"the node at 127.0.0.1 (it has another cluster key)"})
	})
}
