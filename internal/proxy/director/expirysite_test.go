package director

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/mailbox"
)

// An expirySite has three nodes. The user's home is the server a, and the last connection went to b.
type expirySite struct {
	*network
	nodes []*Director
}

const expiringUser = "ada@example.org"

// afterSubstitute runs a test with and without keep_together, just after a has come back.
func afterSubstitute(t *testing.T, test func(*testing.T, *expirySite)) {
	for _, byDomain := range []bool{false, true} {
		t.Run(fmt.Sprint("by domain ", byDomain), func(t *testing.T) {
			inBubble(t, 0, func(t *testing.T, n *network) {
				for _, name := range []string{"n1", "n2", "n3"} {
					n.configure(name, func(s *Settings) { s.Pools[0].ByDomain = byDomain })
				}
				s := &expirySite{network: n, nodes: n.startAll("n1", "n2", "n3")}
				s.decide(Weight+"pool/a", "1000000")
				s.decide(Weight+"pool/c", "0")
				s.decide(State+"pool/a", Draining)
				s.visit(0, "b")
				s.decide(State+"pool/a", "")
				test(t, s)
			})
		})
	}
}

func (s *expirySite) decide(key, value string) {
	if _, err := s.nodes[0].Decide(s.t.Context(), key, value); err != nil {
		s.t.Fatal(err)
	}
	synctest.Sleep(10 * time.Millisecond)
}

// attempt holds the user on a node, and expects a server.
func (s *expirySite) attempt(node int, want string) *Hold {
	s.t.Helper()
	h := holdWithin(s.t, 2*movePause, s.nodes[node], expiringUser)
	if h.Address() != want {
		s.t.Errorf("node %d gives the server %q, want %q", node, h.Address(), want)
	}
	return h
}

// visit is a successful connection.
func (s *expirySite) visit(node int, want string) {
	s.t.Helper()
	h := s.attempt(node, want)
	h.Connected(health.LMTP)
	h.Served()
	h.Release()
	synctest.Sleep(10 * time.Millisecond)
}

func (s *expirySite) expectMap(node int, want string, wantUsed bool) {
	s.t.Helper()
	d := s.nodes[node]
	got, used, err := d.ServerOf(s.t.Context(), "pool", expiringUser)
	likely := d.LikelyServer("pool", expiringUser)
	if got != want || likely != want || used != wantUsed || err != nil {
		s.t.Errorf("node %d names %q and %q (used: %t, %v), want %q (used: %t)", node, got, likely, used, err, want, wantUsed)
	}
}

// afterFailover runs a test when the user has been served on a, has failed over to b, and a works again.
func afterFailover(t *testing.T, test func(*testing.T, *expirySite, time.Time)) {
	afterSubstitute(t, func(t *testing.T, s *expirySite) {
		synctest.Sleep(UserExpiry)
		s.visit(0, "a")
		left := time.Now()
		s.stop("a")
		s.visit(1, "b")
		s.heal()
		synctest.Sleep(lease)
		test(t, s, left)
	})
}

// stop makes a server unreachable for all nodes.
func (s *expirySite) stop(server string) {
	s.separate(server, "n1", "n2", "n3")
	synctest.Sleep(2 * isolatedAfter)
}

func (s *expirySite) expectWait(node int) {
	s.t.Helper()
	d := s.nodes[node]
	h, err := d.Hold(s.t.Context(), "pool", expiringUser)
	if mailbox.KindOf(err) != mailbox.Unavailable {
		s.t.Fatalf("node %d gives the server %s (%v)", node, h.Address(), err)
	}
	if address, _, err := d.ServerOf(s.t.Context(), "pool", expiringUser); err == nil {
		s.t.Errorf("the map names %s", address)
	}
}
