package message

import (
	"bytes"
	"testing"
)

// TestLower: lower changes the letters A to Z and no other octet, at any position.
func TestLower(t *testing.T) {
	for length := range 20 {
		for c := range 256 {
			for at := range length {
				b := bytes.Repeat([]byte{'~', 'Z', 0xda}, 7)[:length]
				b[at] = byte(c)
				want := make([]byte, length)
				for i, c := range b {
					if 'A' <= c && c <= 'Z' {
						c += 'a' - 'A'
					}
					want[i] = c
				}
				if lower(b); !bytes.Equal(b, want) {
					t.Fatalf("%q, want %q", b, want)
				}
			}
		}
	}
}

// TestCollation: texts contain what they contain by the collation i;unicode-casemap (RFC 5051 §2).
func TestCollation(t *testing.T) {
	for _, c := range []struct {
		text, needle string
		want         bool
	}{
		{"Café", "cafe", true},
		{"cafe", "café", false},
		{"München", "munchen", false}, // the accent is between "u" and "n"
		{"Żółw", "ŻÓŁW", true},
		{"ΟΔΟΣ", "οδος", true},
		{"й", "и", true},
		{"が", "か", true},
		{"ｶﾞ", "ガ", true}, // half width
		{"한", "하", false},
		{"\u1112\u1161\u11ab", "한", true},
		{"ﬁnance №5", "finance no5", true},
		{"a\u00a0b…", "A b...", true},
		{"a\u0323\u0307", "a\u0307\u0323", true},
		{"ǆ", "Ǆ", true},
		{"straße", "STRAẞE", true},
		{"straße", "strasse", false},
		{"x", "х", false}, // Cyrillic
	} {
		if got := bytes.Contains(foldText(nil, c.text), foldText(nil, c.needle)); got != c.want {
			t.Errorf("%q in %q: %v", c.needle, c.text, got)
		}
	}
}
