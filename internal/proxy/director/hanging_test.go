package director

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// onTwoServers runs a test with three nodes. All users prefer the server a, and c is down.
func onTwoServers(t *testing.T, test func(*testing.T, *network, []*Director)) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		nodes := n.startAll("n1", "n2", "n3")
		nodes[0].Decide(t.Context(), Weight+"pool/a", "1000000")
		nodes[0].Decide(t.Context(), State+"pool/c", Down)
		test(t, n, nodes)
	})
}

// hang lets deliveries for these accounts wait at a server for ever.
func (d *Director) hang(address string, accounts ...string) {
	for _, account := range accounts {
		d.healthOf(address).Waiting(health.LMTP, account, true)
		d.healthOf(address).SentMail(account)
	}
}

// timeOutCommand abandons a command of an account.
func timeOutCommand(s *health.Server, account string) {
	session := s.NewSession()
	session.LoggedIn(account)
	session.TimedOut()
	session.Close()
}

// failOnA makes the server a failing, by a failure of ada's own.
func (d *Director) failOnA() {
	d.condemn("a")
	d.healthOf("a").Served(health.LMTP, "ada", resultFailed)
	synctest.Sleep(time.Second)
}

// TestNoFailoverToHangingServer: neither a connected user leaves, nor one who waits, nor a new one.
func TestNoFailoverToHangingServer(t *testing.T) {
	for name, tt := range map[string]struct {
		atTarget func([]*Director)
		hangs    bool
	}{
		"no traffic":        {func([]*Director) {}, false},
		"one stuck account": {func(nodes []*Director) { nodes[0].hang("b", "bob", "bob") }, false},
		"two deliveries":    {func(nodes []*Director) { nodes[0].hang("b", "bob", "eve") }, true},
		"a delivery on each of two other nodes": {func(nodes []*Director) {
			nodes[1].hang("b", "bob")
			nodes[2].hang("b", "eve")
		}, true},
		"logins and recipients": {func(nodes []*Director) {
			for _, service := range []health.Service{health.IMAP, health.LMTP} {
				nodes[0].healthOf("b").Waiting(service, "bob", false)
				nodes[0].healthOf("b").Waiting(service, "eve", false)
			}
		}, false},
		"a QUIT and a command on another node": {func(nodes []*Director) {
			b := nodes[1].healthOf("b")
			sent := time.Now()
			b.SentQuit("bob", func() time.Time { return sent })
			session := b.NewSession()
			session.LoggedIn("eve")
			session.Sent()
		}, true},
		"two slow commands beside others": {func(nodes []*Director) {
			b := nodes[0].healthOf("b")
			for _, account := range []string{"bob", "eve"} {
				session := b.NewSession()
				session.LoggedIn(account)
				session.Sent()
			}
			b.Served(health.Commands, "cat", resultOK)
		}, false},
		"two slow mailboxes beside other mail": {func(nodes []*Director) {
			nodes[0].hang("b", "bob", "eve")
			synctest.Sleep(time.Second)
			nodes[2].healthOf("b").Served(health.LMTP, "cat", resultOK)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			onTwoServers(t, func(t *testing.T, _ *network, nodes []*Director) {
				d := nodes[0]
				ada := connect(t, d, "ada")
				waiting := d.mustHold(t, "dan")
				defer waiting.Release()
				tt.atTarget(nodes)
				for range 15 {
					exchangeEvidence(nodes)
					synctest.Sleep(time.Second)
				}
				d.failOnA()
				newcomer := d.LikelyServer("pool", "fay")
				if mustLeave(ada) == tt.hangs || mustLeave(waiting) == tt.hangs || (newcomer == "a") != tt.hangs {
					t.Errorf("ada leaves: %t, a waiting login: %t; a new user gets %s", mustLeave(ada), mustLeave(waiting), newcomer)
				}
			})
		})
	}
}

// TestOneAccountIsNoHang: several nodes can report the same account, and all nodes must name the same ones.
func TestOneAccountIsNoHang(t *testing.T) {
	for _, tt := range []struct{ reported, want []uint64 }{
		{[]uint64{7, 7, 7}, []uint64{7}},
		{[]uint64{7, 3, 7}, []uint64{3, 7}},
		{[]uint64{9, 7, 3}, []uint64{3, 7}},
	} {
		if got := firstStalled(slices.Clone(tt.reported)); !slices.Equal(got, tt.want) {
			t.Errorf("%d: got %d, want %d", tt.reported, got, tt.want)
		}
	}
}

// TestLongHangEndsLate: no report of another node is needed for that.
func TestLongHangEndsLate(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, _ *network) {
		d := new(Director)
		s := &server{lastLongHang: time.Now()}
		d.updateHang(s, false)
		if !s.hangs {
			t.Error("the server does not count as hanging while its processes resume")
		}
		synctest.Sleep(resumeSpread)
		d.updateHang(s, false)
		if s.hangs {
			t.Error("the server still counts as hanging")
		}
	})
}

func TestWithoutHanging(t *testing.T) {
	working := choice{server: &server{id: "working"}}
	hanging := choice{server: &server{id: "hanging", hangs: true}}
	chosen := choice{server: &server{id: "chosen", hangs: true}, chosen: true}
	for name, tt := range map[string]struct{ list, want []choice }{
		"another server works":        {[]choice{hanging, working}, []choice{working}},
		"all servers hang":            {[]choice{hanging}, []choice{hanging}},
		"an administrator has chosen": {[]choice{chosen, hanging, working}, []choice{chosen, working}},
	} {
		if got := withoutHanging(tt.list); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}

// TestFailoverAfterHang: after a long one, the old server gets the time to resume too.
func TestFailoverAfterHang(t *testing.T) {
	for lasted, waits := range map[time.Duration]bool{2 * health.LateAfter: false, 2 * longHang: true} {
		onTwoServers(t, func(t *testing.T, _ *network, nodes []*Director) {
			d := nodes[0]
			ada := connect(t, d, "ada")
			d.hang("b", "bob", "eve")
			synctest.Sleep(lasted)
			d.healthOf("b").Served(health.LMTP, "bob", resultOK)
			d.failOnA()
			if mustLeave(ada) == waits {
				t.Errorf("just after a hang of %v, ada leaves: %t", lasted, mustLeave(ada))
			}
			synctest.Sleep(resumeSpread)
			d.failOnA()
			if !mustLeave(ada) {
				t.Errorf("after a hang of %v, ada stays", lasted)
			}
		})
	}
}

func TestFailoverSkipsHangingServer(t *testing.T) {
	for _, hanging := range []string{"b", "c"} {
		onTwoServers(t, func(t *testing.T, _ *network, nodes []*Director) {
			d := nodes[0]
			d.Decide(t.Context(), State+"pool/c", "")
			connect(t, d, "ada")
			d.hang(hanging, "bob", "eve")
			synctest.Sleep(2 * health.LateAfter)
			d.failOnA()
			if got := d.mustHold(t, "ada").Address(); got == "a" || got == hanging {
				t.Errorf("%s hangs, and ada gets %s", hanging, got)
			}
		})
	}
}

func TestOrdersAndCrashesMoveUsersToHangingServer(t *testing.T) {
	for name, event := range map[string]func(*network, *Director){
		"drain": func(_ *network, d *Director) { d.Decide(d.ctx, State+"pool/a", Draining) },
		"down":  func(_ *network, d *Director) { d.Decide(d.ctx, State+"pool/a", Down) },
		"crash": func(n *network, d *Director) { n.separate(d.self, "a") },
	} {
		onTwoServers(t, func(t *testing.T, n *network, nodes []*Director) {
			d := nodes[0]
			releaseOnDemand(t, d.mustHold(t, "ada"))
			d.hang("b", "bob", "eve")
			synctest.Sleep(2 * health.LateAfter)
			event(n, d)
			synctest.Sleep(time.Minute)
			if got := d.mustHold(t, "ada").Address(); got != "b" {
				t.Errorf("%s: ada gets %s", name, got)
			}
		})
	}
}

// TestHangingServerKeepsItsUsers: also those who wait for it, have failed there, or are not connected.
func TestHangingServerKeepsItsUsers(t *testing.T) {
	onTwoServers(t, func(t *testing.T, _ *network, nodes []*Director) {
		d := nodes[0]
		ada := connect(t, d, "ada")
		waiting := d.mustHold(t, "dan")
		nodes[1].hang("a", "bob", "eve")
		synctest.Sleep(ending.MaxStoragePause)
		d.failOnA()
		if newcomer := d.LikelyServer("pool", "fay"); mustLeave(ada) || mustLeave(waiting) || newcomer != "a" {
			t.Errorf("ada leaves: %t, a waiting login: %t; a new user gets %s", mustLeave(ada), mustLeave(waiting), newcomer)
		}
		for _, node := range nodes {
			got := node.Health().Servers["pool/a"]
			if got.HangsFor < ending.MaxStoragePause || got.Unanswered != 2 || got.Works {
				t.Errorf("on %s, operators see %+v", node.self, got)
			}
		}
		d.Decide(t.Context(), State+"pool/a", Down)
		if got := d.mustHold(t, "ada").Address(); got != "b" {
			t.Errorf("after down, ada gets %s", got)
		}
	})
}

// TestNoFailoverFromUnansweredWork: the second node has given up ada's work, and the server then fails for
// the first node. Other users leave, unless they are in her domain and must stay with her.
func TestNoFailoverFromUnansweredWork(t *testing.T) {
	const ada, bob, eve = "ada@example.org", "bob@example.org", "eve@example.net"
	mail := func(a *health.Server) { a.SentMail(ada)(true) }
	command := func(a *health.Server) { timeOutCommand(a, ada) }
	success := func(service health.Service, account string) func(*network, []*Director) {
		return func(_ *network, nodes []*Director) { nodes[2].healthOf("a").Served(service, account, resultOK) }
	}
	nothing := func(*network, []*Director) {}
	for name, tt := range map[string]struct {
		work  func(*health.Server)
		later func(*network, []*Director)
		stays bool
	}{
		"a mail":                  {mail, nothing, true},
		"a command":               {command, nothing, true},
		"an answered mail":        {func(a *health.Server) { a.SentMail(ada)(false) }, nothing, false},
		"a mail, then a mail":     {mail, success(health.LMTP, ada), false},
		"a mail, then another's":  {mail, success(health.LMTP, "cat"), true},
		"a mail, then a command":  {mail, success(health.Commands, ada), true},
		"a command, then another": {command, success(health.Commands, ada), false},
		"a command, then a login": {command, success(health.IMAP, ada), true},
		"a mail, then down and up": {mail, func(_ *network, nodes []*Director) {
			nodes[0].Decide(nodes[0].ctx, State+"pool/a", Down)
			synctest.Sleep(time.Second)
			nodes[0].Decide(nodes[0].ctx, State+"pool/a", "")
		}, false},
		"a mail, then a restart": {mail, func(n *network, _ []*Director) {
			n.separate("n2", "a")
			synctest.Sleep(2 * isolatedAfter)
			n.heal()
			synctest.Sleep(lease)
		}, false},
	} {
		for _, byDomain := range []bool{false, true} {
			onTwoServers(t, func(t *testing.T, n *network, nodes []*Director) {
				for _, d := range nodes {
					n.configure(d.self, func(s *Settings) { s.Pools[0].ByDomain = byDomain })
				}
				h := nodes[1].mustHold(t, ada)
				tt.work(nodes[1].healthOf("a"))
				synctest.Sleep(2 * time.Second)
				h.Release()
				synctest.Sleep(2 * UserExpiry)
				tt.later(n, nodes)
				synctest.Sleep(time.Second)
				exchangeEvidence(nodes)
				synctest.Sleep(time.Second)

				d := nodes[0]
				holds := map[string]*Hold{ada: connect(t, d, ada), bob: connect(t, d, bob), eve: connect(t, d, eve)}
				d.condemn("a")
				for user := range holds {
					d.healthOf("a").Served(health.LMTP, user, resultFailed)
				}
				synctest.Sleep(time.Second)
				for user, stays := range map[string]bool{ada: tt.stays, bob: tt.stays && byDomain, eve: false} {
					next := d.mustHold(t, user).Address()
					if mustLeave(holds[user]) == stays || (next == "a") != stays {
						t.Errorf("%s, by domain %t: %s leaves: %t, and gets %s", name, byDomain, user, mustLeave(holds[user]), next)
					}
				}
			})
		}
	}
}

// TestWorkThatHangsDuringFailover: the user stays after all.
func TestWorkThatHangsDuringFailover(t *testing.T) {
	onTwoServers(t, func(t *testing.T, _ *network, nodes []*Director) {
		d := nodes[0]
		h := d.mustHold(t, "ada")
		h.Connected(health.IMAP)
		d.failOnA()
		if !mustLeave(h) {
			t.Fatal("ada does not fail over")
		}
		timeOutCommand(d.healthOf("a"), "ada")
		h.Release()
		d.mu.Lock()
		a := d.serverNamed("pool/a")
		d.sumUnanswered(a) // a report of another node can come before this node reads its own work again
		d.mu.Unlock()
		if users, _ := d.Unanswered("pool/a"); users != 1 {
			t.Errorf("operators see %d users with unanswered work", users)
		}
		for _, node := range nodes {
			if got := holdWithin(t, 2*movePause, node, "ada").Address(); got != "a" {
				t.Errorf("%s gives ada the server %s", node.self, got)
			}
		}
	})
}

// TestReportedHang: operators see a hang after its requests have timed out, but not while the storage answers.
func TestReportedHang(t *testing.T) {
	for name, tt := range map[string]struct {
		lasts    time.Duration
		timeOut  bool
		later    func(*health.Server)
		reported bool
	}{
		"waiting":                 {2 * time.Minute, false, func(*health.Server) {}, true},
		"waiting beside commands": {2 * time.Minute, false, func(a *health.Server) { a.Served(health.Commands, "cat", resultOK) }, false},
		"timed out":               {2 * time.Minute, true, func(*health.Server) {}, true},
		"timed out long ago":      {2 * time.Minute, true, func(*health.Server) { synctest.Sleep(2 * time.Hour) }, true},
		"timed out, then a mail":  {2 * time.Minute, true, func(a *health.Server) { a.Served(health.LMTP, "cat", resultOK) }, false},
	} {
		onTwoServers(t, func(t *testing.T, _ *network, nodes []*Director) {
			a := nodes[0].healthOf("a")
			var timeouts []func(abandoned bool)
			for _, account := range []string{"bob", "eve"} {
				timeouts = append(timeouts, a.SentMail(account))
			}
			synctest.Sleep(tt.lasts)
			for _, timeOut := range timeouts {
				if tt.timeOut {
					timeOut(true)
				}
			}
			synctest.Sleep(time.Minute)
			tt.later(a)
			synctest.Sleep(time.Second)
			if got := nodes[0].Health().Servers["pool/a"].HangsFor; (got >= 2*time.Minute) != tt.reported {
				t.Errorf("%s: operators see a hang of %v", name, got)
			}
		})
	}
}

// TestDrainLeavesUnansweredUsers: the second node has given up ada's mail. She stays on all nodes, and bob leaves.
func TestDrainLeavesUnansweredUsers(t *testing.T) {
	for name, end := range map[string]func(*Director){
		"her next mail": func(d *Director) { d.healthOf("a").Served(health.LMTP, "ada", resultOK) },
		"down":          func(d *Director) { d.Decide(d.ctx, State+"pool/a", Down) },
		"down and up": func(d *Director) {
			d.Decide(d.ctx, State+"pool/a", Down)
			synctest.Sleep(assessEvery / 10)
			d.Decide(d.ctx, State+"pool/a", Draining)
		},
		"move":    func(d *Director) { d.Decide(d.ctx, Moved+"pool/ada", "pool/b") },
		"an hour": func(d *Director) { d.healthOf("a").Served(health.Commands, "cat", resultOK) },
	} {
		onTwoServers(t, func(t *testing.T, _ *network, nodes []*Director) {
			d := nodes[0]
			ada, bob := connect(t, d, "ada"), connect(t, d, "bob")
			nodes[1].healthOf("a").SentMail("ada")(true)
			synctest.Sleep(time.Second)
			d.Decide(t.Context(), State+"pool/a", Draining)
			synctest.Sleep(time.Minute)
			if next := nodes[2].LikelyServer("pool", "ada"); mustLeave(ada) || !mustLeave(bob) || next != "a" {
				t.Errorf("ada leaves: %t, and would get %s; bob leaves: %t", mustLeave(ada), next, mustLeave(bob))
			}
			end(nodes[2])
			synctest.Sleep(time.Second)
			exchangeEvidence(nodes)
			synctest.Sleep(2 * time.Second)
			if name == "an hour" {
				synctest.Sleep(time.Hour)
			}
			if !mustLeave(ada) {
				t.Errorf("after %s, ada stays", name)
			}
		})
	}
}

// TestNoFailoverToEqualServer: a fault of both servers moves nobody, also before the first failover.
func TestNoFailoverToEqualServer(t *testing.T) {
	onTwoServers(t, func(t *testing.T, _ *network, nodes []*Director) {
		d := nodes[0]
		ada := connect(t, d, "ada")
		d.healthOf("b").Served(health.LMTP, "eve", resultOK)
		d.condemn("b")
		synctest.Sleep(time.Second)
		d.condemn("a")
		d.healthOf("a").Served(health.LMTP, "ada", resultFailed)
		synctest.Sleep(time.Second)
		if mustLeave(ada) {
			t.Error("the user must leave")
		}
	})
}

// TestUnansweredCountsUsers: each counts once, also in a domain that is kept together, and on several nodes.
func TestUnansweredCountsUsers(t *testing.T) {
	for _, byDomain := range []bool{false, true} {
		onTwoServers(t, func(t *testing.T, n *network, nodes []*Director) {
			for _, d := range nodes {
				n.configure(d.self, func(s *Settings) { s.Pools[0].ByDomain = byDomain })
			}
			nodes[1].hang("a", "ada@example.org", "bob@example.org")
			nodes[2].hang("a", "ada@example.org")
			synctest.Sleep(2 * health.LateAfter)
			d := nodes[0]
			if users, hangs := d.Unanswered("pool/a"); users != 2 || !hangs {
				t.Errorf("by domain %t: %d users, hangs: %t", byDomain, users, hangs)
			}
			if !d.StaysForAnswer("pool", "a", "ada@example.org") || d.StaysForAnswer("pool", "a", "eve@example.org") != byDomain {
				t.Errorf("by domain %t: the wrong users stay", byDomain)
			}
			d.Decide(t.Context(), State+"pool/a", Down)
			if users, hangs := d.Unanswered("pool/a"); users != 0 || hangs {
				t.Errorf("after down: %d users, hangs: %t", users, hangs)
			}
		})
	}
}

// TestReportWithoutDetails: a report whose accounts are its groups names them only once.
func TestReportWithoutDetails(t *testing.T) {
	onTwoServers(t, func(t *testing.T, _ *network, nodes []*Director) {
		d, a := nodes[0], hashOf("pool/a")
		d.receiveStatus("n4", report{Life: lease, Hanging: []uint64{a}, Unanswered: map[uint64][]uint64{a: {hashOf("pool", "ada")}}})
		if users, hangs := d.Unanswered("pool/a"); users != 1 || !hangs {
			t.Errorf("%d users, hangs: %t", users, hangs)
		}
	})
}

// TestSilentIMAPBesideUnansweredWork: only a greeting for LMTP tells a hanging server from a frozen one.
func TestSilentIMAPBesideUnansweredWork(t *testing.T) {
	for name, tt := range map[string]struct{ hasLMTP, greets, hasWork, stays bool }{
		"hanging":      {true, true, true, true},
		"frozen":       {true, false, true, false},
		"without LMTP": {false, true, true, false},
		"without work": {true, true, false, false},
	} {
		onTwoServers(t, func(t *testing.T, n *network, nodes []*Director) {
			d := nodes[0]
			if tt.hasWork {
				timeOutCommand(d.healthOf("a"), "ada")
			}
			probe := func(ctx context.Context, service health.Service, address string) health.Result {
				if address != "a" || service == health.LMTP && tt.greets {
					return resultOK
				}
				<-ctx.Done()
				return health.Result{Outcome: health.Busy, Err: ctx.Err()}
			}
			n.configure(d.self, func(s *Settings) {
				s.Pools[0].HasLMTP = tt.hasLMTP
				s.Pools[0].Probe = probe
			})
			synctest.Sleep(time.Minute)
			users, _ := d.Unanswered("pool/a")
			if next := d.LikelyServer("pool", "ada"); (next == "a") != tt.stays || (users == 1) != tt.stays {
				t.Errorf("%s: ada gets %s, and %d users wait", name, next, users)
			}
		})
	}
}
