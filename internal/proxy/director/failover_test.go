package director

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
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

// wait lets a second pass, in which the nodes exchange their evidence. Then it checks the rules.
func (s *failoverSim) wait() {
	for _, d := range s.nodes {
		for _, q := range d.o.Health.Questions(time.Now().Add(-time.Second)) {
			for _, other := range s.nodes {
				d.o.Health.Learn(q, time.Now(), other.o.Health.Answer(q))
			}
		}
	}
	elapse(time.Second)
	for _, u := range s.users {
		if mustLeave(u.hold) {
			s.checkMove(u)
			elapse(100 * time.Millisecond) // the client reconnects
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
		s.anyNode().healthOf(address).CalloutFailed(nil, resultFailed.Err, true)
	case 6:
		s.anyNode().BeginRefusal(testServers[0], Refusal{})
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
	for seed := range seeds {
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
		s.anyNode().healthOf(bad).CalloutFailed(nil, resultFailed.Err, true)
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
		elapse(time.Minute)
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
		elapse(returnAfter + time.Minute)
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
		elapse(time.Second)
		if mustLeave(bob) {
			t.Error("the domain moves without proof")
		}
		other := slices.IndexFunc(testServers, func(address string) bool { return address != bob.Address() })
		d.healthOf(testServers[other]).Served(health.LMTP, "eve@example.net", resultOK)
		elapse(time.Second)
		if !mustLeave(bob) {
			t.Error("the domain stays")
		}
	})
}
