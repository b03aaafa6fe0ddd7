package deadaddresses

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

func TestSortAddresses(t *testing.T) {
	for answer, want := range map[string]string{
		"192.0.2.10 ::ffff:192.0.2.9":       "[192.0.2.9 192.0.2.10] true",
		"2001:db8::1 192.0.2.1 192.0.2.1":   "[192.0.2.1 2001:db8::1] false",
		"2001:db8::2 192.0.2.1 2001:db8::1": "[192.0.2.1 2001:db8::1 2001:db8::2] true",
	} {
		var list []netip.Addr
		for ip := range strings.FieldsSeq(answer) {
			list = append(list, netip.MustParseAddr(ip))
		}
		if got := fmt.Sprint(sortAddresses(list)); got != want {
			t.Errorf("%s: got %s, want %s", answer, got, want)
		}
	}
}
