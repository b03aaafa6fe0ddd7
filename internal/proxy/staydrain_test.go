package proxy

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// hibernate makes a server take some time to end an IDLE.
func (s *poolSite) hibernate(server string, wakeUp time.Duration) {
	s.script(server, func(state *poolServerState) {
		state.delay = func(command string) time.Duration {
			if command == "" { // DONE has no tag
				return wakeUp
			}
			return 0
		}
	})
}

// TestOldServerGetsTimeForLastAnswer: it would work on the mailbox even after the end of the connection.
func TestOldServerGetsTimeForLastAnswer(t *testing.T) {
	for name, tt := range map[string]struct {
		keys, cause string
		wakeUp      time.Duration
		leavesAfter time.Duration
	}{
		"drain":               {"", "drain", 4 * time.Second, 4 * time.Second},
		"move":                {"", "move", 4 * time.Second, 4 * time.Second},
		"quick server":        {"", "drain", 0, 0},
		"short check_timeout": {"check_timeout = '2s'\n", "drain", 20 * time.Second, 2 * time.Second},
		"long check_timeout":  {"check_timeout = '1m'\n", "drain", 20 * time.Second, 5 * time.Second},
		"down":                {"", "down", 20 * time.Second, time.Second},
	} {
		for _, commands := range [][]string{{"SELECT INBOX", "IDLE"}, {"NOOP"}} {
			t.Run(name+"/"+commands[0], func(t *testing.T) {
				onPool(t, tt.keys, func(s *poolSite) {
					c := s.idleClient(commands...)
					s.hibernate(serverA, tt.wakeUp)
					causes[tt.cause](s)
					s.expectToLeaveAfter(tt.leavesAfter)
					synctest.Sleep(settle + 2*tt.leavesAfter) // after an abandoned command, the drain makes a second attempt
					s.expectOn(ada, serverB)
					c.expectConnected()
				})
			})
		}
	}
}

// TestDrainOfSlowServerFinishes: it is slower than the time that a move gives it.
func TestDrainOfSlowServerFinishes(t *testing.T) {
	const delay = 7 * time.Second
	for name, tt := range map[string]struct {
		slowDown func(*poolSite)
		returns  int
	}{
		"LOGOUT":       {func(s *poolSite) { s.slow(serverA, "LOGOUT", delay) }, 0},
		"DONE":         {func(s *poolSite) { s.hibernate(serverA, delay) }, 1},
		"all commands": {func(s *poolSite) { s.slow(serverA, "", delay) }, 2}, // the first login takes too long for a move,
	} {
		for _, keys := range []string{"", "keep_together = 'domain'\n"} {
			t.Run(name+" "+keys, func(t *testing.T) {
				onPool(t, keys, func(s *poolSite) {
					users, clients := s.idleUsers(3)
					before := len(s.loginsAt(serverA))
					tt.slowDown(s)
					s.drain(serverA)
					for range 180 {
						synctest.Sleep(time.Second)
						for i, c := range clients {
							if c.Closed() {
								clients[i] = s.connect(s.node)
								clients[i].Send("a LOGIN " + users[i] + " secret\r\nb SELECT INBOX\r\nc IDLE\r\n")
							}
						}
					}
					if logins := len(s.loginsAt(serverA)) - before; logins > tt.returns*before {
						t.Errorf("%d further logins at the drained server, after %d", logins, before)
					}
					for _, user := range users {
						s.expectOn(user, serverB)
					}
					if waiting, _ := s.director.Unanswered("mail/" + serverA); waiting > 0 {
						t.Errorf("%d users wait for an answer", waiting)
					}
				})
			})
		}
	}
}

// TestDrainLeavesUserOnHangingServer: only the drain's own command shows that the server hangs.
func TestDrainLeavesUserOnHangingServer(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		s.idleClient("SELECT INBOX", "IDLE")
		resumed := make(chan struct{})
		s.script(serverA, func(state *poolServerState) { state.hangsUntil = resumed })
		s.drain(serverA)
		synctest.Sleep(10 * time.Minute)
		if logins := s.loginsAt(serverB); len(logins) > 0 || s.director.LikelyServer("mail", ada) != serverA {
			t.Errorf("ada has left the hanging server; logins at the other one: %q", logins)
		}
		close(resumed)
		synctest.Sleep(settle)
		s.client(ada, "SELECT INBOX", "IDLE")
		synctest.Sleep(2 * settle)
		s.expectOn(ada, serverB)
	})
}

// TestOldServerGetsTimeWithoutStayingClients: the client's token keeps it from staying.
func TestOldServerGetsTimeWithoutStayingClients(t *testing.T) {
	onPool(t, "tokens = ['xoauth2']\n", func(s *poolSite) {
		c := s.clientWithToken(ada)
		c.ok("SELECT INBOX")
		c.ok("IDLE")
		synctest.Sleep(settle)
		s.hibernate(serverA, 4*time.Second)
		s.drain(serverA)
		s.expectToLeaveAfter(4 * time.Second)
		c.expectEnd("* BYE")
		if s.heard(serverA, "LOGOUT") == 0 {
			t.Error("the session has ended without LOGOUT")
		}
	})
}

// expectToLeaveAfter checks that the node releases serverA within a second after some time.
func (s *poolSite) expectToLeaveAfter(want time.Duration) {
	s.Helper()
	began := time.Now()
	for s.hasLink(serverA) {
		synctest.Sleep(linkDelay)
	}
	if took := time.Since(began); took < want || took > want+time.Second {
		s.Errorf("the connections have ended after %v, want %v", took, want)
	}
}

func (s *poolSite) hasLink(server string) (found bool) {
	s.set(func() {
		for l := range s.links {
			found = found || l.server == server
		}
	})
	return found
}

// idleUsers returns the names of new users with one idle client each.
func (s *poolSite) idleUsers(count int) (users []string, clients []*poolClient) {
	for i := range count {
		user := fmt.Sprintf("u%d@example.org", i)
		users = append(users, user)
		clients = append(clients, s.client(user, "SELECT INBOX", "IDLE"))
	}
	synctest.Sleep(settle)
	return users, clients
}

// loginsAt returns the users who have logged in at a server, in that order.
func (s *poolSite) loginsAt(server string) (users []string) {
	s.set(func() {
		for _, command := range s.servers[server].commands {
			if arguments, isLogin := strings.CutPrefix(command, `LOGIN "`); isLogin {
				user, _, _ := strings.Cut(arguments, `"`)
				users = append(users, user)
			}
		}
	})
	return users
}

// setPace replaces director.rate and director.pause.
func (s *poolSite) setPace(rate int, pause time.Duration) {
	s.settings.Rate = rate
	s.settings.Pause = pause
	s.director.Configure(s.settings)
}

// TestDrainFollowsServers: the users who have not left yet still hear of new mail.
func TestDrainFollowsServers(t *testing.T) {
	for name, slowDown := range map[string]func(*poolSite){
		"slow logins":      func(s *poolSite) { s.slow(serverB, "LOGIN", 4*time.Second) },
		"slow examination": func(s *poolSite) { s.slow(serverB, "EXAMINE", 4*time.Second) },
		"slow logouts":     func(s *poolSite) { s.slow(serverA, "LOGOUT", 4*time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			onPool(t, "", func(s *poolSite) {
				const rate = 4
				users, clients := s.idleUsers(20)
				s.setPace(rate, 0)
				slowDown(s)
				s.drain(serverA)
				synctest.Sleep(3 * time.Second)
				for _, user := range users {
					s.direct(user, appendCommand)
				}
				synctest.Sleep(500 * time.Millisecond)
				served := 0
				for _, c := range clients {
					served += strings.Count(c.received(), "* 1 EXISTS")
				}
				if served != len(users)-rate {
					t.Errorf("%d users are served, want %d", served, len(users)-rate)
				}

				synctest.Sleep(time.Minute)
				for i, c := range clients {
					s.expectOn(users[i], serverB)
					c.expectConnected()
				}
			})
		})
	}
}

// TestOtherWaitsDoNotSlowDrain: at four users a second, all moves begin within five seconds.
func TestOtherWaitsDoNotSlowDrain(t *testing.T) {
	const rate = 4
	t.Run("pause", func(t *testing.T) {
		onPool(t, "", func(s *poolSite) {
			users, _ := s.idleUsers(20)
			s.setPace(rate, 5*time.Second)
			s.drain(serverA)
			synctest.Sleep(12 * time.Second)
			for _, user := range users {
				s.expectOn(user, serverB)
			}
		})
	})
	t.Run("busy clients", func(t *testing.T) {
		onPool(t, "", func(s *poolSite) {
			users, _ := s.idleUsers(20)
			s.setPace(rate, 0)
			s.slow(serverA, "CREATE", 20*time.Second)
			for _, user := range users[:12] {
				s.client(user).begin("CREATE Slow")
			}
			s.drain(serverA)
			synctest.Sleep(6 * time.Second)
			for _, user := range users[12:] {
				s.expectOn(user, serverB)
			}
		})
	})
}

// TestFailedMovesDoNotStopDrain: they no longer count as unfinished.
func TestFailedMovesDoNotStopDrain(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		_, clients := s.idleUsers(6)
		s.setPace(2, 0)
		obstacles["other capabilities"](s)
		s.drain(serverA)
		synctest.Sleep(5 * time.Second)
		for _, c := range clients {
			c.expectEnd("* BYE")
		}
	})
}

// TestOnlyUnservedHintGoesFirst: all users have had a hint, but the old server has served these.
func TestOnlyUnservedHintGoesFirst(t *testing.T) {
	for name, drain := range map[string]func(s *poolSite, hintLate func()){
		"in the queue": func(s *poolSite, hintLate func()) {
			s.drain(serverA)
			synctest.Sleep(2 * time.Second)
			hintLate()
		},
		"at a slow server": func(s *poolSite, hintLate func()) {
			s.hibernate(serverA, 3*time.Second)
			s.drain(serverA)
			synctest.Sleep(2 * time.Second)
			hintLate()
		},
		"before a crash is noticed": func(s *poolSite, hintLate func()) {
			s.crash(serverA)
			hintLate()
		},
	} {
		t.Run(name, func(t *testing.T) {
			onPool(t, "login_interval = '1s'\nlogin_burst = 1\n", func(s *poolSite) {
				users, _ := s.idleUsers(30)
				for _, user := range users {
					s.store.Hint(user)
				}
				synctest.Sleep(time.Second)

				var withMail []string
				drain(s, func() {
					for _, user := range users {
						if len(withMail) < 4 && s.heard(serverB, `"`+user) == 0 {
							withMail = append(withMail, user)
							s.store.Hint(user)
						}
					}
				})
				const othersAhead = 3 // they may get their turns before the hinted users are in the queue
				for len(s.loginsAt(serverB)) < len(withMail)+othersAhead {
					synctest.Sleep(linkDelay)
				}
				for _, user := range withMail {
					if s.heard(serverB, `"`+user) == 0 {
						t.Errorf("%s is not among the first logins: %v", user, s.loginsAt(serverB))
					}
				}
			})
		})
	}
}
