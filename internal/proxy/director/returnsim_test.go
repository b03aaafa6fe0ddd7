package director

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// TestNeverEarlyReturn: servers stop, fail and hang, weights and lists of servers change, messages are lost, and
// a node crashes. But nobody returns to a server within UserExpiry, unless an operator's order, a restart of
// voters or a lost quorum has come before. Afterwards each node can connect each user.
func TestNeverEarlyReturn(t *testing.T) {
	seeds := uint64(16)
	if testing.Short() || !testhost.Thorough() {
		seeds = 2
	}
	for seed := range cmp.Or(*moreSeeds, seeds) {
		if wrong := simulateReturns(t, seed, ""); wrong != "" || t.Failed() {
			t.Fatalf("seed %d: %s", seed, wrong)
		}
	}
}

func TestEarlyReturnIsFound(t *testing.T) {
	for seed := range uint64(16) {
		if simulateReturns(t, seed, blindReturn) != "" {
			return
		}
	}
	t.Error("the simulation finds no early return, although the rule is left out")
}

func simulateReturns(t *testing.T, seed uint64, f fault) string {
	var early string
	twice := simulate(t, seed, f, func(s *simulation) {
		s.outages()
		s.mu.Lock()
		defer s.mu.Unlock()
		early = s.early
	})
	return cmp.Or(twice, early)
}

func (s *simulation) outages() {
	r := rand.New(rand.NewPCG(s.seed, 2))
	s.lossy = true
	s.commands = 4
	s.startAll(simNodes...)
	for _, name := range simNodes {
		s.startClients(name)
	}
	for range 20 {
		synctest.Sleep(time.Duration(r.IntN(25_000)) * time.Millisecond)
		s.outageStep(r)
		if s.seed%4 == 3 && r.IntN(10) == 0 {
			s.excusedStep(r)
		}
	}

	s.heal()
	s.change(func() { s.lossy = false })
	for _, name := range simNodes {
		s.start(name)
		s.configure(name, func(c *Settings) { c.Pools[0].Servers = testServers })
		for _, server := range testServers {
			s.node(name).Decide(s.t.Context(), Weight+"pool/"+server, "")
		}
	}
	synctest.Sleep(lease) // for the probes
	s.outlastAbandonedMail()
	s.expectAllServed()
}

// outageStep lets one thing happen that must send nobody back early.
func (s *simulation) outageStep(r *rand.Rand) {
	name, server := simNodes[r.IntN(3)], testServers[r.IntN(len(testServers))]
	d := s.node(name)
	switch r.IntN(10) {
	case 0, 1:
		s.heal()
		s.separate(server, simNodes...)
	case 2:
		s.separate(server, name)
	case 3:
		s.heal()
	case 4:
		d.Decide(s.t.Context(), Weight+"pool/"+server, []string{"", "0", "1", "1000"}[r.IntN(4)])
	case 5:
		others := slices.DeleteFunc(slices.Clone(testServers), func(other string) bool { return other == server })
		s.configure(name, func(c *Settings) { c.Pools[0].Servers = [][]string{testServers, others}[r.IntN(2)] })
	case 6:
		s.kill("n4") // no voter
		s.start("n4")
	case 7:
		d.condemn(server)
		d.healthOf(server).Served(health.LMTP, fmt.Sprintf("user%d@example.org", r.IntN(simUsers)), resultFailed)
	case 8:
		d.abandonMail(server, r)
	case 9:
		d.healthOf(server).Served(health.LMTP, "another user", resultOK)
	}
}

// excusedStep lets one thing happen after which users may return early.
func (s *simulation) excusedStep(r *rand.Rand) {
	name, server := simNodes[r.IntN(3)], testServers[r.IntN(len(testServers))]
	s.excuse()
	switch r.IntN(3) {
	case 0:
		s.node(name).Decide(s.t.Context(), Moved+fmt.Sprintf("user%d@example.org", r.IntN(simUsers)), "pool/"+server)
	case 1:
		s.node(name).Decide(s.t.Context(), State+"pool/"+server, []string{Down, Draining}[r.IntN(2)])
		synctest.Sleep(lease)
		s.node(name).Decide(s.t.Context(), State+"pool/"+server, "")
	case 2:
		for _, voter := range simNodes[:2] {
			s.kill(voter)
			s.start(voter)
		}
	}
}
