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
	"github.com/starling-mail/starling/internal/frontend/callout"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// A failoverSim has users who stay connected while deliveries fail, and while verdicts are made up.
type failoverSim struct {
	t     *testing.T
	r     *rand.Rand
	nodes []*Director
	users []*failoverUser

	broken    map[string]bool      // servers and users whose deliveries fail
	delivered map[string]time.Time // the last delivery, by server
	refusing  bool                 // the last verdict about the first server
}

type failoverUser struct {
	name string
	hold *Hold
	// failedAt is the user's first failure on the present server, unless a success has followed.
	failedAt  time.Time
	hasFailed bool // ever, on the present server
	// inVain means that the user has had no success since the last move.
	inVain bool
}

func (s *failoverSim) anyNode() *Director { return s.nodes[s.r.IntN(len(s.nodes))] }

// condemn makes the LMTP service of a server count as failing, without the failure of any user.
func (d *Director) condemn(address string) {
	for range 2 {
		d.healthOf(address).HandshakeFailed(health.LMTP, resultFailed)
	}
}

func (s *failoverSim) deliver(u *failoverUser) {
	address := u.hold.Address()
	server := s.anyNode().healthOf(address)
	if s.broken[address] || s.broken[u.name] {
		server.Served(health.LMTP, u.name, resultFailed)
		u.failedAt = cmp.Or(u.failedAt, time.Now())
		u.hasFailed = true
		return
	}
	server.Served(health.LMTP, u.name, resultOK)
	s.delivered[address] = time.Now()
	u.failedAt = time.Time{}
	u.inVain = false
}

// exchangeEvidence lets the nodes ask each other, as they do each second.
func exchangeEvidence(nodes []*Director) {
	for _, d := range nodes {
		for _, q := range d.o.Health.Questions(time.Now().Add(-time.Second)) {
			for _, other := range nodes {
				d.o.Health.Learn(q, time.Now(), other.o.Health.Answer(q))
			}
		}
	}
}

// wait lets a second pass, in which the nodes exchange their evidence. Then it checks the rules.
func (s *failoverSim) wait() {
	exchangeEvidence(s.nodes)
	synctest.Sleep(time.Second)
	for _, u := range s.users {
		if mustLeave(u.hold) {
			s.checkMove(u)
			synctest.Sleep(100 * time.Millisecond) // the client reconnects
			*u = failoverUser{name: u.name, hold: connect(s.t, s.anyNode(), u.name), inVain: true}
		}
	}
	for _, d := range s.nodes {
		if d.RefusesAll(testServers[0]) != s.refusing {
			s.t.Errorf("%s disagrees with the last verdict (refusing: %t)", d.self, s.refusing)
		}
	}
}

func (s *failoverSim) checkMove(u *failoverUser) {
	if !u.hasFailed {
		s.t.Errorf("%s is disconnected without a failure of its own", u.name)
	}
	worksElsewhere := slices.ContainsFunc(testServers, func(address string) bool {
		return address != u.hold.Address() && s.delivered[address].After(u.failedAt)
	})
	if u.inVain && !worksElsewhere {
		s.t.Errorf("%s is moved again, although no server has done better", u.name)
	}
}

func (s *failoverSim) step() {
	address := testServers[s.r.IntN(len(testServers))]
	u := s.users[s.r.IntN(len(s.users))]
	switch s.r.IntN(30) {
	case 0:
		s.broken[address] = true
	case 1:
		s.broken[u.name] = true
	case 2: // the shared storage
		for _, address := range testServers {
			s.broken[address] = true
		}
	case 3, 4, 5: // a verdict, right or wrong
		s.anyNode().condemn(address)
	case 6:
		s.anyNode().BeginRefusal(testServers[0], callout.Verdict{})
		s.refusing = true
	case 7:
		s.anyNode().EndRefusal(testServers[0])
		s.refusing = false
	case 8:
		delete(s.broken, address)
	default:
		s.deliver(u)
	}
	s.wait()
}

// TestFailoverSimulation: whatever the verdicts, nobody is disconnected for another account, no move is
// repeated in vain, and all nodes agree whether a server refuses all recipients. In the end, everybody has
// left a server that really fails.
func TestFailoverSimulation(t *testing.T) {
	seeds := uint64(16)
	if testing.Short() || !testhost.Thorough() {
		seeds = 3
	}
	for seed := range cmp.Or(*moreSeeds, seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inBubble(t, seed, func(t *testing.T, n *network) {
				s := &failoverSim{t: t, r: rand.New(rand.NewPCG(seed, 2)), broken: map[string]bool{}, delivered: map[string]time.Time{}}
				s.nodes = n.startAll("n1", "n2", "n3")
				for i := range 12 {
					name := fmt.Sprint("user", i)
					s.users = append(s.users, &failoverUser{name: name, hold: connect(t, s.anyNode(), name)})
					s.deliver(s.users[i])
				}
				for range 200 {
					s.step()
				}
				s.checkRecovery()
			})
		})
	}
}

func (s *failoverSim) checkRecovery() {
	bad := testServers[0]
	s.broken = map[string]bool{bad: true}
	for range 5 {
		s.anyNode().condemn(bad)
		for _, address := range testServers[1:] {
			for _, d := range s.nodes {
				d.healthOf(address).Served(health.LMTP, "another user", resultOK)
			}
			s.delivered[address] = time.Now()
		}
		for _, u := range s.users {
			s.deliver(u)
			s.wait()
		}
	}
	for _, u := range s.users {
		if u.hold.Address() == bad {
			s.t.Errorf("%s stays on the failing server", u.name)
		}
	}
}

// TestFailoverOfChosenServer: the retries of a failing server do not disconnect a user whom an
// administrator has put there.
func TestFailoverOfChosenServer(t *testing.T) {
	withProbes(t, func(t *testing.T, nodes []*Director, _ *probeScript) {
		d := nodes[0]
		move := func() {
			if _, err := d.Decide(t.Context(), Moved+"ada", "pool/a"); err != nil {
				t.Fatal(err)
			}
		}
		move()
		d.failFor(health.LMTP, "a")
		ada := connect(t, d, "ada")
		synctest.Sleep(time.Minute)
		if ada.Address() == "a" || mustLeave(ada) {
			t.Errorf("ada is on %s, and must leave: %t", ada.Address(), mustLeave(ada))
		}
		move()
		if got := d.mustHold(t, "ada").Address(); got != "a" {
			t.Errorf("after the second move, ada is on %s", got)
		}
	})
}

func TestReturnToChosenServer(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		d := n.startAll("n1")[0]
		d.Decide(t.Context(), Moved+"ada", "pool/a")
		d.failFor(health.LMTP, "a")
		ada := connect(t, d, "ada")
		synctest.Sleep(returnAfter + time.Minute)
		if !mustLeave(ada) {
			t.Errorf("ada stays on %s", ada.Address())
		}
	})
}

// TestFailoverOfDomain: one member's failure moves the others only if another server does better.
func TestFailoverOfDomain(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		n.configure("n1", func(s *Settings) { s.Pools[0].ByDomain = true })
		d := n.startAll("n1")[0]
		connect(t, d, "ada@example.org")
		bob := connect(t, d, "bob@example.org")
		d.failFor(health.LMTP, bob.Address())
		d.healthOf(bob.Address()).Served(health.LMTP, "ada@example.org", resultFailed)
		synctest.Sleep(time.Second)
		if mustLeave(bob) {
			t.Error("the domain moves without proof")
		}
		other := slices.IndexFunc(testServers, func(address string) bool { return address != bob.Address() })
		d.healthOf(testServers[other]).Served(health.LMTP, "eve@example.net", resultOK)
		synctest.Sleep(time.Second)
		if !mustLeave(bob) {
			t.Error("the domain stays")
		}
	})
}

// TestFailoverOfWholeDomain: no proof is needed if the move disconnects only users who have failed.
func TestFailoverOfWholeDomain(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		n.configure("n1", func(s *Settings) { s.Pools[0].ByDomain = true })
		d := n.startAll("n1")[0]
		ada := connect(t, d, "ada@example.org")
		d.condemn(ada.Address())
		d.healthOf(ada.Address()).Served(health.LMTP, "ada@example.org", resultFailed)
		synctest.Sleep(time.Second)
		if !mustLeave(ada) {
			t.Error("the domain stays")
		}
	})
}

// TestFailureDuringFailover: it must not move the user again after a return to that server.
func TestFailureDuringFailover(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		d := n.startAll("n1")[0]
		old := connect(t, d, "ada").Address()
		d.condemn(old)
		for range 2 {
			d.healthOf(old).Served(health.LMTP, "ada", resultFailed)
			synctest.Sleep(time.Second)
		}
		if failures := d.healthOf(old).OwnFailures(); len(failures) > 0 {
			t.Errorf("the old server remembers %+v", failures)
		}
	})
}

// TestReturnAfterFailover: a user gets the old server again.
func TestReturnAfterFailover(t *testing.T) {
	for _, outcome := range []health.Outcome{health.Failed, health.Late} {
		inBubble(t, 0, func(t *testing.T, n *network) {
			d := n.startAll("n1")[0]
			old := connect(t, d, "ada").Address()
			d.condemn(old)
			d.healthOf(old).Performed(health.LMTP, health.Operation(health.LMTP), "ada", outcome)
			synctest.Sleep(30 * time.Second)
			if d.LikelyServer("pool", "ada") == old {
				t.Error("ada may return before her sessions have had the time to end")
			}
			synctest.Sleep(time.Minute)
			d.healthOf(old).Served(health.LMTP, "bob", resultOK)
			if got := d.mustHold(t, "ada").Address(); got != old {
				t.Errorf("outcome %d: ada gets %s, although %s works again", outcome, got, old)
			}
		})
	}
}

// TestLateRequest: it moves only its own user, and only from a server that is failing on some node. The write
// then has the grace period.
func TestLateRequest(t *testing.T) {
	for name, tt := range map[string]struct {
		before func(*Director)
		moves  bool
	}{
		"healthy":       {func(*Director) {}, false},
		"commands fail": {func(d *Director) { d.failFor(health.Commands, "a") }, true},
		"POP3 fails":    {func(d *Director) { d.failFor(health.POP3, "a") }, false},
		"being retried": {func(d *Director) {
			d.failFor(health.Commands, "a")
			synctest.Sleep(20 * time.Second)
		}, true},
		"recovered": {func(d *Director) {
			d.failFor(health.Commands, "a")
			d.healthOf("a").Served(health.Commands, "eve", resultOK)
		}, false},
	} {
		inBubble(t, 0, func(t *testing.T, n *network) {
			nodes := n.startAll("n1", "n2")
			d := nodes[0]
			d.Decide(t.Context(), Weight+"pool/a", "1000000")
			bob := connect(t, d, "bob")
			ada := beginSession(d.mustHold(t, "ada"), ending.Writing)
			ada.Connected(health.LMTP)
			tt.before(nodes[1])
			d.healthOf("a").Waiting(health.LMTP, "ada", false)
			synctest.Sleep(health.LateAfter + d.grace - time.Second)
			if ada.work.Ended() || ada.Held() != nil {
				t.Errorf("%s: the write is cut within the grace period", name)
			}
			synctest.Sleep(3 * time.Second)
			if ada.work.Ended() != tt.moves || mustLeave(bob) {
				t.Errorf("%s: ada has left: %t, bob: %t", name, ada.work.Ended(), mustLeave(bob))
			}
		})
	}
}

// TestFailoverAwaitsDelivery: meanwhile no other node takes the user back to the failing server.
func TestFailoverAwaitsDelivery(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		nodes := n.startAll("n1", "n2")
		d := nodes[0]
		d.Decide(t.Context(), Weight+"pool/a", "1000000")
		ada := beginSession(d.mustHold(t, "ada"), ending.Writing|ending.Delivering)
		ada.Connected(health.LMTP)
		d.failFor(health.Commands, "a")
		sent := time.Now()
		time.AfterFunc(4*time.Minute, func() { ada.Close() })
		d.healthOf("a").Waiting(health.LMTP, "ada", true)
		synctest.Sleep(2 * health.LateAfter)
		if mustLeave(ada.Hold) {
			t.Fatal("a slow delivery begins a failover")
		}

		d.healthOf("a").Performed(health.Commands, "SELECT", "ada", health.Failed)
		synctest.Sleep(time.Second)
		next, err := nodes[1].Hold(t.Context(), "pool", "ada")
		if err != nil {
			t.Fatal(err)
		}
		defer next.Release()
		waited := time.Since(sent).Truncate(10 * time.Second)
		if next.Address() == "a" || waited != 4*time.Minute {
			t.Errorf("the user gets %s after %v", next.Address(), waited)
		}
	})
}

// TestStoredVerdict: older nodes and files have this key and this value.
func TestStoredVerdict(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		d := n.startAll("n1")[0]
		d.BeginRefusal("a:24", callout.Verdict{Recipients: []string{"ada"}, Reply: "no"})
		got := d.o.Decisions.Get("refusing a:24")
		if got != `{"recipients":["ada"],"reply":"no"}` || d.Refusal("a:24").Verdict.Reply != "no" {
			t.Errorf("got %s", got)
		}
	})
}
