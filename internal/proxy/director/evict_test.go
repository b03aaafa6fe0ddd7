package director

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
)

// A testSession follows the planned end of its hold.
type testSession struct {
	*Hold
	work ending.Work
}

func beginSession(h *Hold, a ending.Activity) *testSession {
	s := &testSession{Hold: h}
	s.work.Set(a)
	h.Notice().Follow(s)
	return s
}

func (s *testSession) Work() *ending.Work  { return &s.work }
func (s *testSession) User() string        { return s.u.name }
func (s *testSession) Leave(ending.Reason) { s.Close() }

func (s *testSession) Close() error {
	s.work.End()
	s.Release()
	return nil
}

// TestDrainWaitsForWrite: meanwhile all nodes serve the user on the old server, and other users move.
func TestDrainWaitsForWrite(t *testing.T) {
	const ada, bob, stranger = "ada@example.org", "bob@example.org", "eve@example.net"
	for name, end := range map[string]func(*Director, *testSession){
		"the answer": func(_ *Director, s *testSession) { s.work.Set(0) },
		"a kick":     func(d *Director, _ *testSession) { d.Kick(ada, "kicked") },
		"down":       func(d *Director, _ *testSession) { d.Decide(d.ctx, State+"pool/a", Down) },
	} {
		for companion, byDomain := range map[string]bool{ada: false, bob: true} {
			inBubble(t, 0, func(t *testing.T, n *network) {
				for _, node := range []string{"n1", "n2", "n3"} {
					n.configure(node, func(s *Settings) { s.Pools[0].ByDomain = byDomain })
				}
				nodes := n.startAll("n1", "n2", "n3")
				d := nodes[0]
				d.Decide(t.Context(), Weight+"pool/a", "1000000")
				writer := beginSession(d.mustHold(t, ada), ending.Writing)
				beginSession(d.mustHold(t, stranger), 0)
				d.Decide(t.Context(), State+"pool/a", Draining)
				synctest.Sleep(time.Second)
				if holdWithin(t, 3*movePause, nodes[1], stranger).Address() == "a" {
					t.Error("another user has not moved")
				}

				synctest.Sleep(time.Minute)
				sessions := []*testSession{writer}
				for _, node := range nodes {
					sessions = append(sessions, beginSession(holdWithin(t, time.Second, node, companion), 0))
				}
				synctest.Sleep(time.Minute)
				for i, s := range sessions {
					if s.Address() != "a" || s.Held() != nil || s.work.Ended() {
						t.Errorf("by domain %t: session %d is on %s: %v, ended: %t", byDomain, i, s.Address(), s.Held(), s.work.Ended())
					}
				}
				if got := d.Health().Overdue["pool/a"]; !slices.Equal(got, []string{ada}) || d.Held()["pool/a"] == 0 {
					t.Errorf("overdue: %q, held: %v", got, d.Held())
				}

				end(d, writer)
				synctest.Sleep(time.Second)
				if holdWithin(t, 3*movePause, nodes[2], ada).Address() == "a" || len(d.Health().Overdue) > 0 {
					t.Errorf("by domain %t: the user has not moved after %s", byDomain, name)
				}
			})
		}
	}
}

// TestTimeForWrite: only a drain and a move wait beyond the grace period.
func TestTimeForWrite(t *testing.T) {
	for name, tt := range map[string]struct {
		cause     func(*network, *Director)
		heldAfter string
	}{
		"move": {func(_ *network, d *Director) { d.Decide(d.ctx, Moved+"ada", "pool/b") }, "[25s 50s]"},
		"reload": {func(n *network, _ *Director) {
			n.configure("n1", func(s *Settings) { s.Pools[0].Servers = []string{"b"} })
		}, "[25s]"},
		"unreachable": {func(n *network, d *Director) {
			d.Decide(d.ctx, State+"pool/a", Draining)
			n.separate("n1", "a")
		}, "[]"},
	} {
		inBubble(t, 0, func(t *testing.T, n *network) {
			d := n.startAll("n1")[0]
			d.Decide(t.Context(), Weight+"pool/a", "1000000")
			s := beginSession(d.mustHold(t, "ada"), ending.Writing)
			began := time.Now()
			tt.cause(n, d)
			var heldAfter []time.Duration
			for range 2 {
				synctest.Sleep(25 * time.Second)
				if s.Held() == nil && !s.work.Ended() {
					heldAfter = append(heldAfter, time.Since(began).Round(time.Second))
				}
			}
			if got := fmt.Sprint(heldAfter); got != tt.heldAfter {
				t.Errorf("%s: the write runs after %s, want %s", name, got, tt.heldAfter)
			}
		})
	}
}

// TestReadmittedOnAnotherNode: such a session gets no new grace period when the write has ended.
func TestReadmittedOnAnotherNode(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		nodes := n.startAll("n1", "n2")
		writer := beginSession(nodes[0].mustHold(t, "ada"), ending.Writing)
		nodes[0].Decide(t.Context(), State+"pool/"+writer.Address(), Draining)
		synctest.Sleep(time.Minute)
		readmitted := beginSession(nodes[1].mustHold(t, "ada"), ending.Uncommitted)
		writer.work.Set(0)
		synctest.Sleep(ending.MinTime + time.Second)
		if !readmitted.work.Ended() {
			t.Error("the session goes on")
		}
	})
}

// TestDomainLeavesByOnePlan: a later decision gives its users no new plan with new deadlines.
func TestDomainLeavesByOnePlan(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		n.configure("n1", func(s *Settings) { s.Pools[0].ByDomain = true })
		d := n.startAll("n1")[0]
		ada := d.mustHold(t, "ada@example.org")
		bob := d.mustHold(t, "bob@example.org")
		d.Decide(t.Context(), State+"pool/"+ada.Address(), Draining)
		<-ada.Leave()
		plan := ada.Notice().Plan()
		d.Decide(t.Context(), Weight+"pool/b", "2")
		synctest.Sleep(time.Second)
		if ada.Notice().Plan() != plan || bob.Notice().Plan() != plan {
			t.Error("a user has another plan than the domain")
		}
	})
}

// TestWriteOnUnknownServer: a node whose pool has lost the server lets the user wait for the write.
func TestWriteOnUnknownServer(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		n.configure("n2", func(s *Settings) { s.Pools[0].Servers = []string{"b"} })
		nodes := n.startAll("n1", "n2")
		nodes[0].Decide(t.Context(), Weight+"pool/a", "1000000")
		writer := beginSession(nodes[0].mustHold(t, "ada"), ending.Writing)
		nodes[0].Decide(t.Context(), State+"pool/a", Draining)
		synctest.Sleep(time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := nodes[1].Hold(ctx, "pool", "ada"); !errors.Is(err, errWaiting) {
			t.Errorf("during the write: got %v, want %v", err, errWaiting)
		}
		writer.work.Set(0)
		synctest.Sleep(time.Second)
		if got := holdWithin(t, 3*movePause, nodes[1], "ada").Address(); got != "b" {
			t.Errorf("after the write: got the server %s, want b", got)
		}
	})
}
