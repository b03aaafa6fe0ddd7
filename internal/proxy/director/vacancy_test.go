package director

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/health"
)

// afterVisit runs a test just after the first node has served a user on the server a. c is down.
func afterVisit(t *testing.T, test func(*testing.T, *expirySite)) {
	onTwoServers(t, func(t *testing.T, n *network, nodes []*Director) {
		s := &expirySite{network: n, nodes: nodes}
		s.visit(0, "a")
		test(t, s)
	})
}

func (s *expirySite) drainBriefly() {
	s.decide(State+"pool/a", Draining)
	s.decide(State+"pool/a", "")
}

// TestDrainWait asks another node than the one that has served the user about the drain of b.
func TestDrainWait(t *testing.T) {
	for name, tt := range map[string]struct {
		event func(*expirySite)
		waits bool
	}{
		"a healthy pool": {func(*expirySite) {}, false},
		"a drain":        {(*expirySite).drainBriefly, true},
		"a restart": {func(s *expirySite) {
			s.stop("a")
			s.heal()
			synctest.Sleep(lease)
		}, true},
		"a corrected weight": {func(s *expirySite) {
			s.decide(Weight+"pool/a", "0")
			s.visit(0, "b")
			s.decide(Weight+"pool/a", "")
		}, true},
		"a server is removed and added": {func(s *expirySite) {
			s.configure("n1", func(c *Settings) { c.Pools[0].Servers = []string{"b"} })
			s.configure("n1", func(c *Settings) { c.Pools[0].Servers = testServers })
		}, true},
		"an earlier drain of the same server": {func(s *expirySite) {
			s.decide(Moved+expiringUser, "pool/b")
			s.visit(0, "b")
			s.decide(State+"pool/b", Draining)
			s.decide(State+"pool/b", "")
		}, false},
		"a single move": {func(s *expirySite) {
			s.decide(Moved+expiringUser, "pool/b")
			s.visit(0, "b")
		}, false},
		"a drain without recent users": {func(s *expirySite) {
			synctest.Sleep(UserExpiry)
			s.drainBriefly()
		}, false},
		"the other server is still drained": {func(s *expirySite) { s.decide(State+"pool/a", Draining) }, false},
		"the server is failing": {func(s *expirySite) {
			s.drainBriefly()
			s.nodes[0].failFor(health.LMTP, "b")
		}, false},
		"the server has weight 0": {func(s *expirySite) {
			s.drainBriefly()
			s.decide(Weight+"pool/b", "0")
		}, false},
	} {
		afterVisit(t, func(t *testing.T, s *expirySite) {
			ends := time.Now().Add(UserExpiry)
			tt.event(s)
			synctest.Sleep(100 * time.Millisecond)
			d := s.nodes[1]
			wait, vacated := d.DrainWait("pool/b")
			if (wait > 0) != tt.waits || (vacated == "pool/a") != tt.waits {
				t.Errorf("%s: got %v for %q", name, wait, vacated)
			}
			if !tt.waits {
				ends = time.Now()
			}
			err := d.AwaitDrain(t.Context(), "pool/b")
			if err != nil || time.Since(ends).Abs() > time.Second {
				t.Errorf("%s: got %v, %v after the expected end", name, err, time.Since(ends))
			}
		})
	}
}

func TestInterruptedDrainWait(t *testing.T) {
	for name, event := range map[string]func(*expirySite, context.CancelFunc){
		"the client leaves": func(_ *expirySite, cancel context.CancelFunc) { cancel() },
		"down":              func(s *expirySite, _ context.CancelFunc) { s.decide(State+"pool/b", Down) },
		"up":                func(s *expirySite, _ context.CancelFunc) { s.decide(State+"pool/b", "") },
	} {
		afterVisit(t, func(t *testing.T, s *expirySite) {
			s.drainBriefly()
			synctest.Sleep(time.Second)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			result := make(chan error)
			go func() { result <- s.nodes[1].AwaitDrain(ctx, "pool/b") }()
			synctest.Sleep(time.Second)
			event(s, cancel)
			began := time.Now()
			if err := <-result; err == nil || time.Since(began) > 0 {
				t.Errorf("%s: got %v after %v", name, err, time.Since(began))
			}
		})
	}
}
