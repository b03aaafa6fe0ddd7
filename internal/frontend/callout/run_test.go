package callout

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

// numbered returns n names, each followed by a space.
func numbered(prefix string, n int) string {
	var list strings.Builder
	for i := range n {
		fmt.Fprint(&list, prefix, i, " ")
	}
	return list.String()
}

// TestRun: the first letter of a name gives its route and the server's answer.
func TestRun(t *testing.T) {
	answers := map[byte]error{'u': errUnknown, 'p': errUnknown, 'e': ErrNotOffered, 'm': ErrNotOffered, 's': ErrNoGreeting, 't': ErrTimeout}
	for name, tt := range map[string]struct {
		recipients, connected string
		accepted              bool
		missing, offers       int
	}{
		"all are refused":              {numbered("unknown", 50), "", false, maxRefusals, maxRefusals},
		"a recipient is known":         {"unknown1 unknown2 known", "", true, 0, 3},
		"the first one is known":       {"known unknown1 unknown2", "unknown3", true, 0, 1},
		"one place is left":            {numbered("unknown", 50), "unknownA unknownB", false, maxRefusals - 2, maxRefusals},
		"a connected user is known":    {numbered("unknown", 50), "known", true, 0, 8},
		"connected users do not count": {"unknown1", "unknown2 unknown3", false, 1, 3},
		"no greeting":                  {"unknown1 unknown2 silent", "known", false, 0, 3},
		"a timeout":                    {"unknown1 unknown2 timeout", "known", false, 0, 3},
		"most are routed elsewhere":    {numbered("elsewhere", 500) + "unknown1 unknown2", "", false, 2, 2 + maxGuesses},
		"another node has moved most":  {numbered("moved", 50) + "unknown1 unknown2", "", false, 2, 52},
		"another node has placed them": {"placed1 placed2", "", false, 2, 2},
	} {
		offers := 0
		c := Callout{
			Storage:   []string{server},
			IsRouted:  func(c Candidate) bool { return c.Name[0] != 'e' && c.Name[0] != 'p' },
			Connected: func() []string { return strings.Fields(tt.connected) },
			Offer: func(name string) error {
				offers++
				return answers[name[0]]
			},
		}
		for name := range strings.FieldsSeq(tt.recipients) {
			c.Candidates = append(c.Candidates, Candidate{Name: name, Server: server})
		}
		got := c.Run(t.Context())
		if got.Accepted != tt.accepted || len(got.Missing) != tt.missing || offers != tt.offers {
			t.Errorf("%s: got %+v after %d offers", name, got, offers)
		}
		c.Storage = []string{"other:24"}
		got = c.Run(t.Context())
		if len(got.Missing) > 0 {
			t.Errorf("%s: a server with another storage should know %q", name, got.Missing)
		}
	}
}

// TestCancelledRun: the remaining candidates do not delay a shutdown, and refusals do not count.
func TestCancelledRun(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	offers := 0
	c := Callout{
		Candidates: []Candidate{{Name: "ada"}, {Name: "bob"}, {Name: "eve"}},
		IsRouted:   func(Candidate) bool { return true },
		Connected:  func() []string { return nil },
		Offer: func(string) error {
			offers++
			cancel()
			return errUnknown
		},
	}
	got := c.Run(ctx)
	if offers != 1 || got.Err != nil {
		t.Errorf("got %+v after %d offers", got, offers)
	}
}
