package director

import (
	"errors"
	"fmt"
	"testing"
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
	elapse(10 * time.Millisecond)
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
	elapse(10 * time.Millisecond)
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

// TestUserExpiry: each connection, on any node, keeps the user on the substitute for two more minutes.
func TestUserExpiry(t *testing.T) {
	afterSubstitute(t, func(t *testing.T, s *expirySite) {
		for node, d := range s.nodes {
			elapse(UserExpiry - time.Second)
			s.expectMap(node, "b", true)
			began := time.Now()
			s.visit(node, "b")
			if waited := time.Since(began); waited > movePause/10 {
				t.Errorf("the login has waited for %v", waited)
			}
			if held := d.Held(); len(held) > 0 {
				t.Errorf("without a connection, the node counts %v", held)
			}
		}
		if other := s.nodes[0].mustHold(t, "eve@example.net"); other.Address() != "a" {
			t.Errorf("a user who has never left gets %s", other.Address())
		}
		elapse(UserExpiry)
		s.expectMap(0, "a", false)
		s.visit(0, "a")
		s.expectMap(1, "a", false)
		elapse(2 * UserExpiry)
		for _, d := range s.nodes {
			d.voting.Lock()
			if size := d.voter.histories.Size(); size > 0 {
				t.Errorf("%s remembers %d users", d.self, size)
			}
			d.voting.Unlock()
		}
	})
}

func TestExpiryBeginsAfterLastConnection(t *testing.T) {
	afterSubstitute(t, func(t *testing.T, s *expirySite) {
		long := s.attempt(1, "b")
		long.Served()
		s.visit(2, "b")
		elapse(2 * UserExpiry)
		long.Release()
		elapse(UserExpiry - time.Second)

		// A poll without a client reports its success when it has ended.
		poll := s.attempt(0, "b")
		poll.Release()
		poll.Served()
		elapse(UserExpiry - time.Second)
		s.expectMap(2, "b", true)
	})
}

// TestFailedAttemptsDoNotPostponeExpiry: nor does a wrong password send the user home early.
func TestFailedAttemptsDoNotPostponeExpiry(t *testing.T) {
	afterSubstitute(t, func(t *testing.T, s *expirySite) {
		for node := range s.nodes {
			elapse(UserExpiry/3 - time.Second)
			h := s.attempt(node, "b")
			h.Connected(health.LMTP)
			h.Release()
		}
		elapse(3 * time.Second)
		s.visit(0, "a")
	})
}

// TestEarlyExpiry: the user's next login, on the second node, goes home at once, and so do later ones.
func TestEarlyExpiry(t *testing.T) {
	for name, event := range map[string]func(*expirySite){
		"drained": func(s *expirySite) { s.decide(State+"pool/b", Draining) },
		"down":    func(s *expirySite) { s.decide(State+"pool/b", Down) },
		"drained and up again with weight 0": func(s *expirySite) {
			s.decide(State+"pool/b", Draining)
			s.decide(Weight+"pool/b", "0")
			s.decide(State+"pool/b", "")
		},
		"removed on this node only": func(s *expirySite) {
			s.configure("n2", func(c *Settings) { c.Pools[0].Servers = []string{"a", "c"} })
		},
		"unreachable": func(s *expirySite) {
			s.separate("n2", "b")
			elapse(2 * isolatedAfter)
		},
		"full": func(s *expirySite) {
			b := s.nodes[1].healthOf("b")
			b.NewSession().LoggedIn("bob")
			b.Connected(health.IMAP, resultBusy)
			b.Connected(health.IMAP, resultBusy)
			elapse(time.Millisecond)
		},
		"failing on another node": func(s *expirySite) { s.nodes[2].failFor(health.LMTP, "b") },
		"a login fails": func(s *expirySite) {
			h := s.attempt(2, "b")
			h.Release()
			s.nodes[2].Check(s.t.Context(), h, health.IMAP)
		},
		"a delivery fails": func(s *expirySite) {
			h := s.attempt(2, "b")
			s.nodes[2].healthOf("b").Served(health.LMTP, expiringUser, health.Result{Outcome: health.Failed, Err: errors.New("451")})
			h.Release()
		},
		"the account is refused": func(s *expirySite) {
			h := s.attempt(2, "b")
			h.Release()
			if !h.Refused() || h.Refused() {
				s.t.Error("only the first refusal must end the wait")
			}
		},
		"moved": func(s *expirySite) {
			s.decide(Moved+"pool/"+expiringUser, "pool/a")
			s.decide(Moved+"pool/"+DomainOf(expiringUser), "pool/a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			afterSubstitute(t, func(t *testing.T, s *expirySite) {
				event(s)
				elapse(10 * time.Millisecond)
				s.expectMap(1, "a", false)
				s.visit(1, "a")
				s.visit(0, "a")
			})
		})
	}
}

// TestNoEarlyExpiry: the substitute still works for the user.
func TestNoEarlyExpiry(t *testing.T) {
	for name, event := range map[string]func(*expirySite){
		"POP3 fails for others":   func(s *expirySite) { s.nodes[1].failFor(health.POP3, "b") },
		"it fails for one other":  func(s *expirySite) { s.nodes[1].healthOf("b").Avoid("eve@example.net") },
		"a third server is taken": func(s *expirySite) { s.decide(State+"pool/c", Draining) },
		"the last node has left":  func(s *expirySite) { s.kill("n1") },
		"all servers fail": func(s *expirySite) {
			s.nodes[1].condemn("a")
			s.nodes[1].condemn("b")
			elapse(time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			afterSubstitute(t, func(t *testing.T, s *expirySite) {
				event(s)
				s.visit(1, "b")
			})
		})
	}
}

// TestOlderVoter: it consents too, although it does not know the first question.
func TestOlderVoter(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		n.older = "n2"
		d := n.startAll("n1", "n2", "n3")[0]
		n.kill("n3")
		elapse(lease)
		holdWithin(t, movePause/10, d, "ada")
	})
}

// TestOutdatedSubstitute: a voter that has missed an early expiry still gives its consent, so that the user
// survives the loss of another voter.
func TestOutdatedSubstitute(t *testing.T) {
	afterSubstitute(t, func(t *testing.T, s *expirySite) {
		elapse(movePause)
		for _, d := range s.nodes[:2] {
			d.voting.Lock()
			for user := range d.voter.histories.All() {
				d.voter.histories.Remove(user)
			}
			d.voting.Unlock()
		}
		if got, used, _ := s.nodes[2].ServerOf(t.Context(), "pool", expiringUser); got != "a" || used {
			t.Errorf("the map names %s (used: %t)", got, used)
		}
		h := s.attempt(0, "a")
		elapse(lease)
		s.kill("n2")
		elapse(2 * lease)
		if err := h.Held(); err != nil {
			t.Error(err)
		}
	})
}

// afterFailover runs a test when the user has been served on a, has failed over to b, and a works again.
func afterFailover(t *testing.T, test func(*testing.T, *expirySite, time.Time)) {
	afterSubstitute(t, func(t *testing.T, s *expirySite) {
		elapse(UserExpiry)
		s.visit(0, "a")
		left := time.Now()
		s.stop("a")
		s.visit(1, "b")
		s.heal()
		elapse(lease)
		test(t, s, left)
	})
}

// stop makes a server unreachable for all nodes.
func (s *expirySite) stop(server string) {
	s.separate(server, "n1", "n2", "n3")
	elapse(2 * isolatedAfter)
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
		elapse(remaining - time.Second)
		s.expectWait(2)
		elapse(time.Second)
		s.visit(2, "a")
	})
}

// TestNoEarlyReturnByThirdMajority: one voter misses the visit to a, another that to b, and the third the return.
func TestNoEarlyReturnByThirdMajority(t *testing.T) {
	onTwoServers(t, func(t *testing.T, n *network, nodes []*Director) {
		s := &expirySite{network: n, nodes: nodes}
		s.separate("n1", "n3")
		elapse(2 * lease)
		s.visit(0, "a")

		s.heal()
		s.separate("n2", "n1")
		s.stop("a")
		elapse(2 * lease)
		s.visit(1, "b")

		s.heal()
		s.separate("n3", "n2")
		s.stop("b")
		elapse(2 * lease)
		s.expectWait(2)
		elapse(UserExpiry)
		s.visit(2, "a")
	})
}

// TestPreviousServer: a voter completes its history only for a user on another server, and prolongs no wait.
func TestPreviousServer(t *testing.T) {
	const user, previous, current = 1, 2, 3
	began := instant(time.Hour)
	now := began.add(time.Minute)
	for name, tt := range map[string]struct {
		visits []uint64
		heldOn uint64
		want   time.Duration
	}{
		"no history":           {nil, current, UserExpiry},
		"only the current one": {[]uint64{current}, current, time.Minute},
		"known as the last":    {[]uint64{previous}, current, time.Minute},
		"known as earlier":     {[]uint64{previous, current}, current, time.Minute},
		"a late question":      {nil, 0, 0},
		"back on that server":  {nil, previous, 0},
	} {
		var v voter
		for _, server := range tt.visits {
			v.noteVisit(began, user, server)
		}
		v.sessions = map[uint64]*session{1: {users: map[uint64]uint64{user: tt.heldOn}}}
		v.notePrevious(now, user, previous)
		v.sessions = nil
		v.noteVisit(now, user, current)
		if got := v.historyOf(now, user).outdatedFor(now, previous); got != tt.want {
			t.Errorf("%s: the server is outdated for %v, want %v", name, got, tt.want)
		}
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
		elapse(lease)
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
			elapse(time.Second)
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
			elapse(lease)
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
			elapse(10 * time.Millisecond)
			return h.AwaitsReturn()
		}
		for time.Since(left) < UserExpiry-lease {
			refuse()
			if !refuse() || s.nodes[0].Health().Servers["pool/b"].UsersWaitFor == 0 {
				t.Error("the node does not know of the wait")
			}
			s.visit(1, "b")
			elapse(lease / 2)
		}
		refuse()
		elapse(lease)
		s.visit(0, "a")
	})
}

// TestLastServerOutranksNewHome: a node with other weights or servers leaves the user on the usual server.
func TestLastServerOutranksNewHome(t *testing.T) {
	afterSubstitute(t, func(t *testing.T, s *expirySite) {
		elapse(UserExpiry)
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
		elapse(UserExpiry)
		s.visit(0, "a")
		s.stop("a")
		s.visit(1, "b")
		s.heal()
		elapse(lease)
		h := s.attempt(2, "b")
		releaseOnDemand(t, h)
		if mustLeave(h) {
			t.Error("the user is sent back")
		}
		elapse(UserExpiry)
		s.visit(0, "a")
	})
}

// TestHistoryOutlastsNode: the node that has served the user on the substitute crashes.
func TestHistoryOutlastsNode(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		s := &expirySite{network: n, nodes: n.startAll("n1", "n2", "n3", "n4")}
		s.decide(Weight+"pool/a", "1000000")
		s.decide(State+"pool/c", Down)
		s.visit(0, "a")
		s.decide(State+"pool/a", Draining)
		s.attempt(3, "b").Served()
		s.decide(State+"pool/a", "")
		s.kill("n4")
		elapse(2 * lease)
		s.visit(0, "b")
	})
}

// TestHistoryEndsByItself: a voter frees expired users only from time to time.
func TestHistoryEndsByItself(t *testing.T) {
	var v voter
	const user, server = 1, 2
	began := instant(time.Hour)
	v.noteVisit(began, user, server)
	if v.historyOf(began.add(UserExpiry-1), user) == nil {
		t.Error("the user expires early")
	}
	if v.historyOf(began.add(UserExpiry), user) != nil {
		t.Error("the user does not expire")
	}
}
