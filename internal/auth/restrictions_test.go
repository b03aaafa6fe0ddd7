package auth

import (
	"net/netip"
	"strings"
	"testing"
)

// TestAllowNets reads the forms of allow_nets that Dovecot accepts.
func TestAllowNets(t *testing.T) {
	for value, c := range map[string]struct{ in, out string }{
		"192.0.2.1":                  {"192.0.2.1 ::ffff:192.0.2.1", "192.0.2.2 ::1"},
		"10.0.0.0/8, 2001:db8::/32,": {"10.9.9.9 2001:db8:1::1", "11.0.0.1 2001:db9::1"},
		"::ffff:192.0.2.0/120":       {"192.0.2.77", "192.0.3.1"},
		"10.1.2.3/8":                 {"10.200.0.1", "192.0.2.1"},
	} {
		var r Restrictions
		if known, err := r.Set("allow_nets", value); !known || err != nil {
			t.Errorf("%q: %v, %v", value, known, err)
			continue
		}
		for address := range strings.FieldsSeq(c.in) {
			if err := r.Check(netip.MustParseAddr(address)); err != nil {
				t.Errorf("%q forbids %s: %v", value, address, err)
			}
		}
		for address := range strings.FieldsSeq(c.out) {
			if r.Check(netip.MustParseAddr(address)) == nil {
				t.Errorf("%q allows %s", value, address)
			}
		}
		if r.Check(netip.Addr{}) == nil {
			t.Errorf("%q allows clients without an address", value)
		}
	}
}

// FuzzRestrictions: no value of a field opens an account to clients from everywhere.
func FuzzRestrictions(f *testing.F) {
	for _, value := range []string{"10.0.0.0/8,local", "", " , ", "::/0", "0.0.0.0/0", "fe80::1%eth0", "::ffff:0.0.0.0/96"} {
		f.Add("allow_nets", value)
	}
	f.Add("NoLogin", "no")
	f.Add("proxy_maybe", "y")
	f.Fuzz(func(t *testing.T, field, value string) {
		var r Restrictions
		known, err := r.Set(field, value)
		if known && err == nil && !r.NoLogin && !r.AnyPassword && len(r.From) == 0 {
			t.Errorf("%q=%q is no restriction", field, value)
		}
		if !known && r.String() != "" {
			t.Errorf("the unknown field %q restricts: %s", field, r)
		}
	})
}

// TestDescribedRestrictions: what an administrator reads is what the fields mean.
func TestDescribedRestrictions(t *testing.T) {
	for fields, want := range map[string]string{
		"nologin":                      "may not log in",
		"nopassword":                   "has nopassword",
		"allow_nets=::ffff:192.0.2.1":  "may log in only from 192.0.2.1/32",
		"allow_nets=::ffff:0:0/96":     "may log in only from 0.0.0.0/0",
		"allow_nets=::ffff:0:0/95":     "may log in only from ::ffff:0.0.0.0/95",
		"allow_nets=2001:db8::/112":    "may log in only from 2001:db8::/112",
		"allow_nets=local,::1 nologin": "may not log in, may log in only from this machine without an address, ::1/128",
	} {
		var r Restrictions
		for field := range strings.FieldsSeq(fields) {
			name, value, _ := strings.Cut(field, "=")
			if _, err := r.Set(name, value); err != nil {
				t.Errorf("%s: %v", field, err)
			}
		}
		if r.String() != want {
			t.Errorf("%s: got %q, want %q", fields, r, want)
		}
	}
}

// TestAllowNetsLocal: only the word local admits clients without an address, and it admits no others.
func TestAllowNetsLocal(t *testing.T) {
	var r Restrictions
	if _, err := r.Set("allow_nets", "10.0.0.0/8,locale"); err == nil {
		t.Error("a misspelt word is accepted")
	}
	if _, err := r.Set("allow_nets", "local"); err != nil {
		t.Fatal(err)
	}
	if err := r.Check(netip.Addr{}); err != nil {
		t.Error(err)
	}
	if r.Check(testRemote) == nil {
		t.Error("a client with an address counts as local")
	}
}
