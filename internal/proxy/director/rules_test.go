package director

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/health"
)

func allHeld(t *testing.T, when string, holds []*Hold) {
	t.Helper()
	for _, h := range holds {
		if err := h.Held(); err != nil {
			t.Fatalf("%s: %v", when, err)
		}
	}
}

// holdWithin fails the test unless a user gets a server in time.
func holdWithin(t *testing.T, limit time.Duration, d *Director, name string) *Hold {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	h, err := d.Hold(ctx, "pool", name)
	if err != nil {
		t.Errorf("%s on %s: %v", name, d.self, err)
		return &Hold{d: d, u: &user{server: &server{}}}
	}
	return h
}

// keepBusy lets new users log in all the time, until the result is called. None may have to wait.
func keepBusy(t *testing.T, d *Director) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; ctx.Err() == nil; i++ {
			holdWithin(t, lease/10, d, fmt.Sprint("busy", i)).Release()
			sleep(ctx, lease/100, nil)
		}
	}()
	return func() { cancel(); <-done }
}

// releaseOnDemand releases a hold as soon as its user must leave.
func releaseOnDemand(t *testing.T, h *Hold) {
	go func() {
		select {
		case <-h.Leave():
		case <-h.Lost():
		case <-t.Context().Done():
		}
		h.Release()
	}()
}

// TestRollingRestart: the next voter stops as soon as the last one is ready. A busy node keeps its users
// and has no login wait.
func TestRollingRestart(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		busy := n.startAll("n1", "n2", "n3", "n4")[3]
		holds := holdAll(t, busy, 20)
		time.Sleep(movePause) // the third vote arrives
		defer keepBusy(t, busy)()
		for _, name := range []string{"n1", "n2", "n3", "n1"} {
			n.kill(name)
			begun := time.Now()
			for d := n.start(name); d.Starting(); {
				time.Sleep(time.Millisecond)
			}
			if took := time.Since(begun); took < lease+movePause || took > lease+2*movePause {
				t.Errorf("%s is ready after %v", name, took)
			}
			allHeld(t, "after the restart of "+name, holds)
		}
	})
}

// TestReplaceVoter: one reload of each node replaces a dead voter and changes the lease. No user notices
// it, and meanwhile the nodes name the differences.
func TestReplaceVoter(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		nodes := n.startAll("n1", "n2", "n3")
		holds := slices.Concat(holdAll(t, nodes[0], 20), holdAll(t, nodes[1], 20))
		defer keepBusy(t, nodes[0])()
		n.kill("n3")
		n.configure("witness", func(s *Settings) { s.Pools = nil })
		n.start("witness")
		change := func(s *Settings) { s.Voters, s.Lease = []string{"n1", "n2", "witness"}, lease/2 }
		n.configure("n2", change)
		time.Sleep(3 * lease)
		want := []string{`director.lease is "10s" on n1, but "5s" on n2`, `director.voters is "n1 n2 n3" on n1, but "n1 n2 witness" on n2`}
		if got := nodes[0].Health().Differences; !slices.Equal(got, want) {
			t.Errorf("differences: %q", got)
		}
		n.configure("n1", change)
		time.Sleep(lease / 2)
		allHeld(t, "after the reloads", holds)
		if h := nodes[0].Health(); len(h.Differences)+len(h.Unknown)+len(h.NoMajority) > 0 {
			t.Errorf("health %+v, want no differences, no unknown voters and a quorum", h)
		}
		n.kill("n2")
		time.Sleep(3 * lease)
		allHeld(t, "with the new voter", holds[:20])
	})
}

// TestMisspeltVoters: a node with wrong names reports them, hinders no other node, and works after a
// reload. A reload with wrong names leaves the old list in use.
func TestMisspeltVoters(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		nodes := n.startAll("n1", "n2", "n3")
		defer keepBusy(t, nodes[0])()
		n.configure("n1", voters("n1", "m2", "m3"))
		n.configure("n4", voters("n1", "m2", "m3"))
		d := n.start("n4")
		ctx, cancel := context.WithTimeout(t.Context(), 2*lease)
		defer cancel()
		if _, err := d.Hold(ctx, "pool", "ada"); !errors.Is(err, errNoMajority) {
			t.Errorf("without a majority: %v", err)
		}
		if h := d.Health(); !slices.Equal(h.Unknown, []string{"m2", "m3"}) || h.NoMajority == nil {
			t.Errorf("health %+v, want the unknown voters m2 and m3, and no quorum", h)
		}
		n.configure("n4", voters("n1", "n2", "n3"))
		holdWithin(t, movePause, d, "ada")
	})
}

// TestFirstPool: nodes that run without a pool get one and its voters by a reload.
func TestFirstPool(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		names := []string{"n1", "n2", "n3"}
		for _, name := range names {
			n.configure(name, func(s *Settings) { s.Pools[0].Servers = nil })
			n.start(name)
		}
		time.Sleep(2 * lease)
		n.configure("n1", func(s *Settings) { s.Pools[0].Servers, s.Voters = testServers, names })
		holdWithin(t, movePause, n.node("n1"), "ada")
	})
}

// TestDeadServer: a server that no longer answers commands loses its users within 11 seconds, also a
// user who was moved there. This user returns with the server.
func TestDeadServer(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		nodes := n.startAll("n1", "n2", "n3")
		nodes[0].Decide(t.Context(), Moved+"ada", "pool/a")
		first := nodes[0].mustHold(t, "ada")
		releaseOnDemand(t, first)
		releaseOnDemand(t, nodes[1].mustHold(t, "ada"))
		n.separate("a", "n1", "n2", "n3")
		begun := time.Now()
		nodes[0].healthOf("a").Sent()
		nodes[1].healthOf("a").Sent()
		<-first.Lost()
		h := nodes[0].mustHold(t, "ada")
		if took := time.Since(begun); h.Address() == "a" || took > 11*time.Second || first.Held() != errUnreachable {
			t.Errorf("on %s after %v, because %v", h.Address(), took, first.Held())
		}
		time.Sleep(2 * lease)
		if h := nodes[2].Health(); !slices.Equal(h.Unreachable, []string{"pool/a"}) || h.Isolated != nil || nodes[2].Usable("pool", "a") {
			t.Errorf("health %+v, want pool/a unreachable and unusable, and the node not isolated", h)
		}
		n.heal()
		<-h.Leave()
		h.Release()
		time.Sleep(2 * probeTimeout) // until the other nodes know it too
		if h := nodes[2].mustHold(t, "ada"); h.Address() != "a" {
			t.Errorf("on %s after the server's return", h.Address())
		}
	})
}

// TestCheck: after a failed connection, one probe suffices. Users stay on the last server, though.
func TestCheck(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		d := n.startAll("n1")[0]
		for left := range slices.Backward(testServers) {
			h := d.mustHold(t, "ada")
			releaseOnDemand(t, h)
			synctest.Wait()
			n.separate("n1", h.Address())
			d.healthOf(h.Address()).Connected(health.IMAP, resultRefused)
			d.Check(t.Context(), h, health.IMAP)
			next := d.mustHold(t, "ada")
			if moved := next.Address() != h.Address(); moved != (left > 0) {
				t.Errorf("with %d other servers: moved: %t", left, moved)
			}
			next.Release()
		}
	})
}

// TestIsolated: a node that alone cannot reach a server tells the load balancer, and refuses users who are
// there at once. If each node misses another server, all stay ready.
func TestIsolated(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		nodes := n.startAll("n1", "n2", "n3")
		server := nodes[1].mustHold(t, "ada").Address()
		n.separate("n1", server)
		time.Sleep(3 * lease)
		if got := nodes[0].Health().Isolated; !slices.Equal(got, []string{"pool/" + server}) {
			t.Errorf("isolated from %q", got)
		}
		if _, err := nodes[0].Hold(t.Context(), "pool", "ada"); !errors.Is(err, errUnreachable) {
			t.Error(err)
		}
		n.heal()
		for i, d := range nodes {
			n.separate(d.self, testServers[i])
		}
		time.Sleep(4 * lease)
		for _, d := range nodes {
			if got := d.Health().Isolated; got != nil {
				t.Errorf("%s is isolated from %q", d.self, got)
			}
		}
	})
}

// TestDrain: users leave at the given rate, but a user with a second device on another node goes first.
func TestDrain(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		n.configure("n1", func(s *Settings) { s.Rate = 1 })
		nodes := n.startAll("n1", "n2", "n3")
		holds := holdAll(t, nodes[0], 300)
		for _, h := range holds {
			releaseOnDemand(t, h)
		}
		before := nodes[0].Held()["pool/a"]
		nodes[0].Decide(t.Context(), State+"pool/a", Draining)
		time.Sleep(10*time.Second - time.Second/2)
		if left := before - nodes[0].Held()["pool/a"]; left != 10 {
			t.Errorf("%d users have left in ten seconds", left)
		}
		for i := range 30 {
			if h := holdWithin(t, 2*movePause, nodes[1], fmt.Sprintf("user%d@example.org", i)); h.Address() == "a" {
				t.Error("a user gets the draining server")
			}
		}
	})
}

// TestHangingCommand: a caller that does not leave in time loses its hold.
func TestHangingCommand(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		d := n.startAll("n1")[0]
		h := d.mustHold(t, "ada")
		d.Decide(t.Context(), State+"pool/"+h.Address(), Down)
		<-h.Leave()
		allHeld(t, "while the command ends", []*Hold{h})
		synctest.Sleep(leaveWithin)
		if err := h.Held(); err != errMoved {
			t.Error(err)
		}
	})
}

// TestByDomain: the users of a domain have one server on all nodes, and move together.
func TestByDomain(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		for _, name := range []string{"n1", "n2", "n3"} {
			n.configure(name, func(s *Settings) { s.Pools[0].ByDomain = true })
		}
		nodes := n.startAll("n1", "n2", "n3")
		for _, to := range testServers {
			nodes[2].Decide(t.Context(), Moved+"pool/"+DomainOf("ada@example.org"), "pool/"+to)
			for _, h := range slices.Concat(holdAll(t, nodes[0], 10), holdAll(t, nodes[1], 20)) {
				if releaseOnDemand(t, h); h.Address() != to {
					t.Fatalf("%s is on %s, not on %s", h.u.name, h.Address(), to)
				}
			}
			if got, used, err := nodes[2].ServerOf(t.Context(), "pool", "new@example.org"); got != to || !used || err != nil || nodes[1].Held()["pool/"+to] != 20 {
				t.Errorf("a new user would be on %s (%t, %v); held: %v", got, used, err, nodes[1].Held())
			}
		}
	})
}

// TestDecisionNamesMissingNodes: also nodes that have left the cluster are missed.
func TestDecisionNamesMissingNodes(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		nodes := n.startAll("n1", "n2", "n3", "n4")
		n.separate("n1", "n3", "n4")
		time.Sleep(lease)
		if missing, err := nodes[0].Decide(t.Context(), State+"pool/a", Down); strings.Join(missing, " ") != "n3 n4" || err != nil {
			t.Errorf("%q, %v", missing, err)
		}
	})
}

func TestValuesAreGroupedByNode(t *testing.T) {
	got := describeValues(map[string]string{"n3": "true", "n2": "false", "n1": "true"})
	want := []string{`"true" on n1 and n3`, `"false" on n2`}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
