package director

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/health"
)

// TestNoEarlyReturn: the substitute stops, and the user waits until two minutes after leaving the first server.
func TestNoEarlyReturn(t *testing.T) {
	afterFailover(t, func(t *testing.T, s *expirySite, left time.Time) {
		s.stop("b")
		for node := range s.nodes {
			s.expectWait(node)
		}
		shown := s.nodes[0].Health().Servers["pool/b"].UsersWaitFor
		remaining := time.Until(left.Add(UserExpiry))
		if (shown - remaining).Abs() > time.Second {
			t.Errorf("operators see a wait of %v, want %v", shown, remaining)
		}
		if other := s.nodes[0].mustHold(t, "eve@example.net"); other.Address() != "a" {
			t.Errorf("a user who has never left gets %s", other.Address())
		}
		synctest.Sleep(remaining - time.Second)
		s.expectWait(2)
		synctest.Sleep(time.Second)
		s.visit(2, "a")
	})
}

// TestNoEarlyReturnByThirdMajority: one voter misses the visit to a, another that to b, and the third the return.
func TestNoEarlyReturnByThirdMajority(t *testing.T) {
	onTwoServers(t, func(t *testing.T, n *network, nodes []*Director) {
		s := &expirySite{network: n, nodes: nodes}
		s.separate("n1", "n3")
		synctest.Sleep(2 * lease)
		s.visit(0, "a")

		s.heal()
		s.separate("n2", "n1")
		s.stop("a")
		synctest.Sleep(2 * lease)
		s.visit(1, "b")

		s.heal()
		s.separate("n3", "n2")
		s.stop("b")
		synctest.Sleep(2 * lease)
		s.expectWait(2)
		synctest.Sleep(UserExpiry)
		s.visit(2, "a")
	})
}

// TestMissedReturn: n3 misses an ordered return, and then n2 is lost. Each of the remaining voters refuses the
// other's last server, so the user waits.
func TestMissedReturn(t *testing.T) {
	for name, endWait := range map[string]func(*expirySite){
		"the voter is back": func(s *expirySite) {
			s.heal()
			synctest.Sleep(2 * lease)
		},
		"the user expires": func(*expirySite) { synctest.Sleep(UserExpiry) },
	} {
		t.Run(name, func(t *testing.T) {
			afterFailover(t, func(t *testing.T, s *expirySite, _ time.Time) {
				s.separate("n3", "n1", "n2")
				synctest.Sleep(2 * lease)
				s.decide(State+"pool/b", Down)
				s.visit(0, "a")
				s.heal()
				s.decide(State+"pool/b", "")
				synctest.Sleep(2 * lease)

				s.separate("n2", "n1", "n3")
				synctest.Sleep(2 * lease)
				s.expectWait(0)
				s.expectWait(2)
				endWait(s)
				s.visit(2, "a")
			})
		})
	}
}

// TestFailoverWithoutTarget: the only other server is outdated, so all nodes go on using the substitute.
func TestFailoverWithoutTarget(t *testing.T) {
	afterFailover(t, func(t *testing.T, s *expirySite, _ time.Time) {
		d := s.nodes[0]
		d.mu.Lock()
		group := d.groupOf("pool", expiringUser)
		d.mu.Unlock()
		h := s.attempt(1, "b")
		h.Served()
		defer h.Release()

		// Only the first node knows of the failover, as after the others have given it up.
		d.mu.Lock()
		b := d.serverNamed("pool/b")
		d.exclude(b, failover{Name: group.name, Server: b.hash})
		d.mu.Unlock()
		s.visit(0, "b")
		synctest.Sleep(lease)
		if mustLeave(h) {
			t.Error("the sessions on another node end")
		}
	})
}

// TestFailoverAwaitsExpiry: a failed delivery ends no session while the user could get no other server.
func TestFailoverAwaitsExpiry(t *testing.T) {
	afterFailover(t, func(t *testing.T, s *expirySite, left time.Time) {
		d := s.nodes[0]
		h := connect(t, d, expiringUser)
		h.Served()
		for time.Since(left) < UserExpiry+2*lease {
			d.healthOf("a").Served(health.LMTP, "eve@example.net", resultOK)
			d.condemn("b")
			d.healthOf("b").Served(health.LMTP, expiringUser, resultFailed)
			synctest.Sleep(time.Second)
			if time.Since(left) >= UserExpiry {
				continue
			}
			if mustLeave(h) {
				t.Fatalf("the session ends after %v", time.Since(left))
			}
			if d.Health().Servers["pool/b"].UsersWaitFor == 0 {
				t.Fatal("operators see no wait")
			}
		}
		if !mustLeave(h) {
			t.Error("the user does not fail over after the wait")
		}
	})
}

// TestWaitAfterRemoval: the substitute has left the pool, so operators see the wait at the first server.
func TestWaitAfterRemoval(t *testing.T) {
	afterFailover(t, func(t *testing.T, s *expirySite, left time.Time) {
		setServers := func(servers ...string) {
			for _, d := range s.nodes {
				s.configure(d.self, func(settings *Settings) { settings.Pools[0].Servers = servers })
			}
		}
		setServers("a")
		s.expectWait(0)
		shown := s.nodes[0].Health().Servers["pool/a"].AwaitedFor
		remaining := time.Until(left.Add(UserExpiry))
		if (shown - remaining).Abs() > time.Second {
			t.Errorf("operators see a wait of %v, want %v", shown, remaining)
		}
		setServers("a", "b")
		if shown := s.nodes[0].Health().Servers["pool/a"].AwaitedFor; shown != 0 {
			t.Errorf("operators see a wait of %v, although the substitute is back", shown)
		}
		s.visit(0, "b")
	})
}

func TestEndsOfWaitForReturn(t *testing.T) {
	for name, tt := range map[string]struct {
		event func(*expirySite)
		want  string
	}{
		"down": {func(s *expirySite) { s.decide(State+"pool/b", Down) }, "a"},
		"down and removal": {func(s *expirySite) {
			s.decide(State+"pool/b", Down)
			for _, d := range s.nodes {
				s.configure(d.self, func(settings *Settings) { settings.Pools[0].Servers = []string{"a", "c"} })
			}
		}, "a"},
		"move": {func(s *expirySite) {
			s.decide(Moved+"pool/"+expiringUser, "pool/a")
			s.decide(Moved+"pool/"+DomainOf(expiringUser), "pool/a")
		}, "a"},
		"a third server": {func(s *expirySite) { s.decide(Weight+"pool/c", "1") }, "c"},
		"down beside a third server": {func(s *expirySite) {
			s.decide(Weight+"pool/c", "1")
			s.decide(State+"pool/b", Down)
		}, "c"},
		"the substitute is back": {func(s *expirySite) {
			s.heal()
			synctest.Sleep(lease)
		}, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			afterFailover(t, func(t *testing.T, s *expirySite, _ time.Time) {
				s.stop("b")
				s.expectWait(0)
				tt.event(s)
				s.expectMap(1, tt.want, tt.want == "b")
				s.visit(1, tt.want)
			})
		})
	}
}

// TestHalfWorkingSubstitute: it goes on serving the user, which does not prolong the wait.
func TestHalfWorkingSubstitute(t *testing.T) {
	afterFailover(t, func(t *testing.T, s *expirySite, left time.Time) {
		refuse := func() (awaitsReturn bool) {
			h := s.attempt(0, "b")
			h.Release()
			if !h.Refused() {
				t.Error("the refusal is permanent")
			}
			synctest.Sleep(10 * time.Millisecond)
			return h.AwaitsReturn()
		}
		for time.Since(left) < UserExpiry-lease {
			refuse()
			if !refuse() || s.nodes[0].Health().Servers["pool/b"].UsersWaitFor == 0 {
				t.Error("the node does not know of the wait")
			}
			s.visit(1, "b")
			synctest.Sleep(lease / 2)
		}
		refuse()
		synctest.Sleep(lease)
		s.visit(0, "a")
	})
}

// TestConnectedUserAwaitsReturn: a user with sessions waits only while the substitute fails, and the first
// server is outdated.
func TestConnectedUserAwaitsReturn(t *testing.T) {
	afterFailover(t, func(t *testing.T, s *expirySite, _ time.Time) {
		d := s.nodes[0]
		h := connect(t, d, expiringUser)
		h.Served()
		awaitsAfterFailure := func() bool {
			d.condemn("b")
			d.mu.Lock()
			d.assess(d.serverNamed("pool/b"))
			d.mu.Unlock()
			return h.AwaitsReturn()
		}
		if h.AwaitsReturn() {
			t.Error("the user waits on a healthy substitute")
		}
		if !awaitsAfterFailure() {
			t.Error("the user does not wait on a failing substitute")
		}
		synctest.Sleep(UserExpiry + lease)
		if awaitsAfterFailure() {
			t.Error("the user still waits after the expiry")
		}
	})
}

// TestLastServerOutranksNewHome: a node with other weights or servers leaves the user on the usual server.
func TestLastServerOutranksNewHome(t *testing.T) {
	afterSubstitute(t, func(t *testing.T, s *expirySite) {
		synctest.Sleep(UserExpiry)
		s.visit(0, "a")
		s.decide(Weight+"pool/a", "1")
		s.decide(Weight+"pool/b", "1000000")
		s.visit(1, "a")
		s.decide(Weight+"pool/a", "0")
		s.visit(1, "b")
		s.decide(Weight+"pool/a", "1000000")
		s.decide(Weight+"pool/b", "0")
		s.visit(2, "b")
	})
}

// TestOldMoveSendsNobodyBackEarly: only a new order overrides the wait.
func TestOldMoveSendsNobodyBackEarly(t *testing.T) {
	onTwoServers(t, func(t *testing.T, n *network, nodes []*Director) {
		s := &expirySite{network: n, nodes: nodes}
		s.decide(Moved+expiringUser, "pool/a")
		synctest.Sleep(UserExpiry)
		s.visit(0, "a")
		s.stop("a")
		s.visit(1, "b")
		s.heal()
		synctest.Sleep(lease)
		h := s.attempt(2, "b")
		releaseOnDemand(t, h)
		if mustLeave(h) {
			t.Error("the user is sent back")
		}
		synctest.Sleep(UserExpiry)
		s.visit(0, "a")
	})
}
