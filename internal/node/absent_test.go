package node

import (
	"net/netip"
	"testing"
	"time"

	"github.com/starling-mail/starling/cluster"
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
