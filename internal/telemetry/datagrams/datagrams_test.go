package datagrams

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

var (
	addressA = netip.MustParseAddrPort("192.0.2.1:7946")
	addressB = netip.MustParseAddrPort("192.0.2.2:7946")
)

func TestCompare(t *testing.T) {
	for name, test := range map[string]struct {
		arrives func(i, size int) bool // of the datagrams from a to b
		want    Loss
	}{
		"no loss":            {func(_, _ int) bool { return true }, Loss{}},
		"a firewall":         {func(_, _ int) bool { return false }, Loss{Total: true}},
		"a small MTU":        {func(_, size int) bool { return size < 1250 }, Loss{AboveSize: 1216}},
		"an overloaded node": {func(i, _ int) bool { return i%7 == 0 }, Loss{}},
		"an overloaded node that happens to drop the largest ones": {
			func(i, size int) bool { return i%7 == 0 && size < 1400 }, Loss{},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var a, b Counter
			b.Of(addressA)
			for i := range 3000 {
				time.Sleep(100 * time.Millisecond)
				size := []int{100, 1200, 1400}[i%3]
				a.Sent(addressB, size)
				if i < 1000 || test.arrives(i, size) { // the fault begins later
					b.Received(addressA, size)
				}
				b.Sent(addressA, 100)
				a.Received(addressB, 100)
			}
			atA, atB := a.Of(addressB), b.Of(addressA)
			if Compare(atA, &atB) != test.want || Compare(atB, &atA) != test.want {
				t.Errorf("%s: got %+v and %+v, want %+v", name, Compare(atA, &atB), Compare(atB, &atA), test.want)
			}
			if got := Compare(atB, nil); got != (Loss{Total: test.want.Total}) {
				t.Errorf("%s, beside an older node: got %+v", name, got)
			}
		})
	}
}

func TestMemoryIsBounded(t *testing.T) {
	var c Counter
	for port := range uint16(2 * maxPeers) {
		c.Received(netip.AddrPortFrom(addressA.Addr(), port), 1<<16)
	}
	if n := c.peers.Size(); n != maxPeers {
		t.Errorf("%d addresses are remembered", n)
	}
}
