package cluster

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestBlockedUDP: repeated failures name a member for a while, and a single one does not.
func TestBlockedUDP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var failures udpFailures
		l := newGossipLogger(t.Context(), zerolog.Nop(), new(refusals), &failures)
		for _, name := range []string{"n2", "n3", "n3", "n3"} {
			l.Printf("[WARN] memberlist: Was able to connect to %s over TCP but UDP probes failed, network may be misconfigured", name)
		}
		if got := failures.members(); !slices.Equal(got, []string{"n3"}) {
			t.Errorf("got %q, want n3", got)
		}
		time.Sleep(udpWindow + time.Second)
		if got := failures.members(); len(got) > 0 {
			t.Errorf("later: got %q, want none", got)
		}
	})
}
