package clientnet

import (
	"net/netip"
	"testing"
)

func TestOf(t *testing.T) {
	for addr, want := range map[string]string{
		"192.0.2.1":            "192.0.2.1/32",
		"::ffff:192.0.2.1":     "192.0.2.1/32",
		"64:ff9b::192.0.2.1":   "64:ff9b::c000:201/128",
		"64:ff9b::1:c000:201":  "64:ff9b::/64",
		"2001:db8:1:2:3:4:5:6": "2001:db8:1:2::/64",
		"fe80::2%eth0":         "fe80::/64",
	} {
		if got := Of(netip.MustParseAddr(addr)); got.String() != want {
			t.Errorf("%s: got %v, want %s", addr, got, want)
		}
	}
	if got := Of(netip.Addr{}); got.IsValid() {
		t.Errorf("without an address: got %v", got)
	}
}
