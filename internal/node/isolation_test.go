package node

import (
	"strings"
	"testing"
)

// TestReplacement: a node yields only to one that can use more, so two never yield to each other.
func TestReplacement(t *testing.T) {
	use := func(usable, unusable string) backendUse {
		return backendUse{Usable: strings.Fields(usable), Unusable: strings.Fields(unusable)}
	}
	for name, c := range map[string]struct {
		own, other backendUse
		want       bool
	}{
		"only this node fails":       {use("", "a"), use("a", ""), true},
		"both fail":                  {use("", "a"), use("", "a"), false},
		"the other takes no clients": {use("", "a"), use("", ""), false},
		"each lacks another one":     {use("a", "b"), use("b", "a"), false},
		"the other lacks fewer":      {use("a", "b c"), use("a b", "c"), true},
	} {
		if got := c.other.replaces(c.own); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
