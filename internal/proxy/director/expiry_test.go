package director

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/health"
)

// TestUserExpiry: each connection, on any node, keeps the user on the substitute for two more minutes.
func TestUserExpiry(t *testing.T) {
	afterSubstitute(t, func(t *testing.T, s *expirySite) {
		for node, d := range s.nodes {
			synctest.Sleep(UserExpiry - time.Second)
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
		synctest.Sleep(UserExpiry)
		s.expectMap(0, "a", false)
		s.visit(0, "a")
		s.expectMap(1, "a", false)
		synctest.Sleep(2 * UserExpiry)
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
		synctest.Sleep(2 * UserExpiry)
		long.Release()
		synctest.Sleep(UserExpiry - time.Second)

		// A poll without a client reports its success when it has ended.
		poll := s.attempt(0, "b")
		poll.Release()
		poll.Served()
		synctest.Sleep(UserExpiry - time.Second)
		s.expectMap(2, "b", true)
	})
}

// TestFailedAttemptsDoNotPostponeExpiry: nor does a wrong password send the user home early.
func TestFailedAttemptsDoNotPostponeExpiry(t *testing.T) {
	afterSubstitute(t, func(t *testing.T, s *expirySite) {
		for node := range s.nodes {
			synctest.Sleep(UserExpiry/3 - time.Second)
			h := s.attempt(node, "b")
			h.Connected(health.LMTP)
			h.Release()
		}
		synctest.Sleep(3 * time.Second)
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
			synctest.Sleep(2 * isolatedAfter)
		},
		"full": func(s *expirySite) {
			b := s.nodes[1].healthOf("b")
			b.NewSession().LoggedIn("bob")
			b.Connected(health.IMAP, resultBusy)
			b.Connected(health.IMAP, resultBusy)
			synctest.Sleep(time.Millisecond)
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
				synctest.Sleep(10 * time.Millisecond)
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
			synctest.Sleep(time.Second)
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

// TestOutdatedSubstitute: a voter that has missed an early expiry still gives its consent, so that the user
// survives the loss of another voter.
func TestOutdatedSubstitute(t *testing.T) {
	afterSubstitute(t, func(t *testing.T, s *expirySite) {
		synctest.Sleep(movePause)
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
		synctest.Sleep(lease)
		s.kill("n2")
		synctest.Sleep(2 * lease)
		if err := h.Held(); err != nil {
			t.Error(err)
		}
	})
}
