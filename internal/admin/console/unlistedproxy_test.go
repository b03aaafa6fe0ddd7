package console

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
)

// TestHeadersOfUnlistedProxy: the address of such a web server must not count for AdminsFrom.
func TestHeadersOfUnlistedProxy(t *testing.T) {
	for header, known := range map[string]bool{"X-Forwarded-For": false, "Forwarded": false, "X-Real-IP": false, "Referer": true} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set(header, "203.0.113.7")
		if got := new(Server).clientOf(r).known; got != known {
			t.Errorf("with %s, the address is known: %v", header, got)
		}
	}
}

func TestAdministrationFromEveryAddress(t *testing.T) {
	for _, c := range []struct {
		adminsFrom, header, value string
		want                      bool
	}{
		{"0.0.0.0/0 ::/0", "X-Real-IP", "203.0.113.7", true},
		{"0.0.0.0/0 ::/0", "X-Real-IP", "2001:db8::7", true},
		{"0.0.0.0/0 ::/0", "X-Real-IP", "unix:", true},
		{"0.0.0.0/0", "X-Real-IP", "203.0.113.7", true},
		{"0.0.0.0/0", "X-Real-IP", "2001:db8::7", false},
		{"0.0.0.0/0", "X-Real-IP", "unix:", false},
		{"192.0.2.0/24 ::/0", "X-Real-IP", "192.0.2.7", false},
		{"0.0.0.0/0 ::/0", "X-Forwarded-For", "203.0.113.7", false},
	} {
		s := new(Server)
		for prefix := range strings.FieldsSeq(c.adminsFrom) {
			s.o.AdminsFrom = append(s.o.AdminsFrom, netip.MustParsePrefix(prefix))
		}
		r := httptest.NewRequest(http.MethodGet, "/", nil) // from 192.0.2.1
		r.Header.Set(c.header, c.value)
		var n login
		n.user.Admin = true
		if got := s.newRequest(nil, r, s.clientOf(r), n).admin; got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
