package proxy

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/director"
)

// TestHangingWriteDelaysMove: the old server serves the idle client meanwhile.
func TestHangingWriteDelaysMove(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		writer := s.client(ada)
		idle := s.idleClient("SELECT INBOX")
		s.slow(serverA, "CREATE", 15*time.Second)
		writer.begin("CREATE Slow")
		synctest.Sleep(time.Second)
		s.drain(serverA)
		synctest.Sleep(time.Second)
		idle.ok(flagFirst)
		s.expectOn(ada, serverA)
		writer.expectOK()
		synctest.Sleep(2 * settle)
		s.expectOn(ada, serverB)
		idle.ok("FETCH 1 FLAGS", `\Flagged`)
	})
}

func TestInterruptedWriteIsNotRepeated(t *testing.T) {
	for _, name := range []string{"down", "crash"} {
		onPool(t, "", func(s *poolSite) {
			writer := s.client(ada)
			idle := s.idleClient("SELECT INBOX", "IDLE")
			s.slow(serverA, "SUBSCRIBE", 20*time.Second)
			writer.begin("SUBSCRIBE INBOX")
			synctest.Sleep(time.Second)
			causes[name](s)
			synctest.Sleep(15 * time.Second)
			writer.expectEnd("")
			idle.expectConnected()
			s.expectOn(ada, serverB)
			if s.heard(serverB, "SUBSCRIBE") > 0 {
				t.Errorf("%s: the write was repeated", name)
			}
		})
	}
}

// TestUploadOfLeavingClientIsNotStored: the client gets no answer, and will repeat it.
func TestUploadOfLeavingClientIsNotStored(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		uploader := s.client(ada)
		idle := s.idleClient("SELECT INBOX", "IDLE")
		uploader.ok("APPEND INBOX {4}")
		s.crash(serverA)
		for s.director.Held()["mail/"+serverA] > 0 {
			synctest.Sleep(linkDelay)
		}
		synctest.Sleep(linkDelay)
		uploader.Send("mail\r\n")
		synctest.Sleep(15 * time.Second)
		uploader.expectEnd("")
		idle.expectConnected()
		if s.heard(serverB, "APPEND") > 0 {
			t.Error("the upload has reached the new server")
		}
	})
}

// obstacles make a move to serverB fail. They are called when it has begun.
var obstacles = map[string]func(*poolSite){
	"no login":           func(s *poolSite) { s.refuse(serverB, "LOGIN", "[UNAVAILABLE] later") },
	"other capabilities": func(s *poolSite) { s.replace(" MOVE", "", serverB) },
	"other namespaces":   func(s *poolSite) { s.replace(`(("" "/"))`, `(("INBOX/" "/"))`, serverB) },
	"other UIDs":         func(s *poolSite) { s.replace("[UIDVALIDITY ", "[UIDVALIDITY 1] [", serverB) },
	"lower mod-sequence": func(s *poolSite) { s.replace("[HIGHESTMODSEQ ", "[HIGHESTMODSEQ 1] [", serverB) },
	"missing mailbox":    func(s *poolSite) { s.refuse(serverB, "EXAMINE", "[NONEXISTENT] no") },
}

// TestFailedMove: the clients end as after a drain without a move, but a command that has waited gets BYE.
func TestFailedMove(t *testing.T) {
	for name, obstacle := range obstacles {
		t.Run(name, func(t *testing.T) {
			onPool(t, "", func(s *poolSite) {
				s.direct(ada, appendCommand)
				waiting := map[string]*poolClient{}
				goodbyes := map[string]string{
					"SELECT INBOX":       "* BYE",
					"UID FETCH 1 BODY[]": "* BYE",
					"NOOP":               "* OK the server",
					flagFirst:            "* OK the server",
				}
				for command := range goodbyes {
					waiting[command] = s.client(ada, isThunderbird, "SELECT INBOX")
				}
				writer := s.client(ada, "SELECT INBOX")
				thunderbird := s.client(ada, isThunderbird, "SELECT INBOX", "IDLE")
				phone := s.idleClient("SELECT INBOX", "IDLE")
				obstacle(s)
				s.drain(serverA)
				synctest.Sleep(500 * time.Millisecond)
				for command, c := range waiting {
					c.begin(command)
				}
				writer.begin(flagFirst)
				synctest.Sleep(35 * time.Second)

				for command, c := range waiting {
					c.expectEnd(goodbyes[command])
				}
				writer.expectEnd("* BYE")
				phone.expectEnd("* BYE")
				thunderbird.expectEnd("* OK the server")
				if events := s.events(); len(events) > 0 || s.heard(serverB, "UID STORE") > 0 {
					t.Errorf("events %+v, or a write", events)
				}
				if held := s.director.Held(); len(held) > 0 {
					t.Errorf("still held: %v", held)
				}
				s.script(serverB, func(state *poolServerState) { *state = poolServerState{} })
				s.client(ada, "SELECT INBOX")
			})
		})
	}
}

// TestFailedUrgentMove: Thunderbird reconnects at once only without BYE, and should if a server is ready.
func TestFailedUrgentMove(t *testing.T) {
	for _, cause := range []string{"down", "crash"} {
		for name, obstacle := range obstacles {
			t.Run(cause+"/"+name, func(t *testing.T) {
				onPool(t, "", func(s *poolSite) {
					phone := s.client(ada, "SELECT INBOX", "IDLE")
					thunderbird := s.idleClient(isThunderbird, "SELECT INBOX", "IDLE")
					obstacle(s)
					causes[cause](s)
					synctest.Sleep(time.Minute)
					phone.expectEnd("* BYE")
					if name == "no login" {
						thunderbird.expectEnd("* BYE")
					} else {
						thunderbird.expectEnd("* OK the server")
					}
				})
			})
		}
	}
}

// TestHangingLoginCountsAgainstServer: however late it begins, the move does not interrupt it.
func TestHangingLoginCountsAgainstServer(t *testing.T) {
	for _, logout := range []time.Duration{0, 4500 * time.Millisecond} {
		onPool(t, "login_timeout = '15s'\n", func(s *poolSite) {
			c := s.idleClient("SELECT INBOX", "IDLE")
			s.up(serverC)
			s.decide(director.Weight+"mail/"+serverB, "1000000")
			s.slow(serverA, "LOGOUT", logout)
			s.slow(serverB, "LOGIN", 40*time.Second)
			s.drain(serverA)
			synctest.Sleep(logout + 20*time.Second)
			c.expectConnected()
			s.expectOn(ada, serverC)
		})
	}
}

// TestHangingLoginIsNotRepeated: without a third server, the clients end after one timeout.
func TestHangingLoginIsNotRepeated(t *testing.T) {
	onPool(t, "login_timeout = '15s'\n", func(s *poolSite) {
		c := s.idleClient("SELECT INBOX", "IDLE")
		s.slow(serverB, "LOGIN", 40*time.Second)
		s.drain(serverA)
		synctest.Sleep(20 * time.Second)
		c.expectEnd("* BYE")
		if logins := s.heard(serverB, "LOGIN"); logins != 1 {
			t.Errorf("%d logins, want 1", logins)
		}
	})
}

func TestHangingExaminationEndsMove(t *testing.T) {
	onPool(t, "login_timeout = '15s'\n", func(s *poolSite) {
		c := s.idleClient("SELECT INBOX", "IDLE")
		s.slow(serverB, "EXAMINE", 40*time.Second)
		s.drain(serverA)
		synctest.Sleep(17 * time.Second)
		c.expectEnd("* BYE")
	})
}

const tooManyConnections = "[UNAVAILABLE] Maximum number of connections from user+IP exceeded"

func TestLimitEndsOnlySurplusCredentials(t *testing.T) {
	for name, cause := range causes {
		t.Run(name, func(t *testing.T) {
			onPool(t, "", func(s *poolSite) {
				first := s.idleClient("SELECT INBOX", "IDLE")
				second := s.clientWith(ada, "secret-second", "SELECT INBOX", "IDLE")
				phone := s.clientWith(ada, "secret-surplus1", "SELECT INBOX", "IDLE")
				thunderbird := s.clientWith(ada, "secret-surplus2", isThunderbird, "SELECT INBOX", "IDLE")
				synctest.Sleep(settle)
				s.refuse(serverB, "secret-surplus", tooManyConnections)
				cause(s)
				synctest.Sleep(15 * time.Second)
				phone.expectEnd("* BYE [UNAVAILABLE]")
				thunderbird.expectEnd("* OK the server")
				s.deliver(ada)
				synctest.Sleep(settle)
				first.expectConnected("* 2 EXISTS")
				second.expectConnected("* 2 EXISTS")
				if logins := s.heard(serverB, "secret-second"); logins != 1 {
					t.Errorf("%d logins with a password that has found room, want 1", logins)
				}
			})
		})
	}
}

// TestLimitOfOthersEndsNobody: the server still counts connections that are not the move's own.
func TestLimitOfOthersEndsNobody(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		c := s.idleClient("SELECT INBOX", "IDLE")
		s.refuse(serverB, "LOGIN", tooManyConnections)
		s.drain(serverA)
		synctest.Sleep(10 * time.Second)
		s.script(serverB, func(state *poolServerState) { state.answer = nil })
		synctest.Sleep(15 * time.Second)
		s.expectOn(ada, serverB)
		c.expectConnected()
	})
}

func TestOnlyNewMailMayDiffer(t *testing.T) {
	expunge := []string{`STORE 1 +FLAGS (\Deleted)`, "EXPUNGE"}
	for name, tt := range map[string]struct {
		commands []string
		stays    bool
	}{
		"flagged new mail": {[]string{appendCommand, `STORE 2 +FLAGS (\Seen)`}, true},
		"flag":             {[]string{flagFirst}, false},
		"expunge":          {expunge, false},
		"replacement":      {append(expunge, appendCommand), false},
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutQResync(t, func(s *poolSite) {
				c := s.idleClient("SELECT INBOX", "IDLE")
				s.drain(serverA)
				synctest.Sleep(500 * time.Millisecond)
				s.direct(ada, append([]string{"SELECT INBOX"}, tt.commands...)...)
				synctest.Sleep(settle)
				if c.Closed() == tt.stays {
					s.Errorf("received %q, want to stay: %t", c.received(), tt.stays)
				}
			})
		})
	}
}

// TestLastWriteGetsItsEvent: the old server reports it late.
func TestLastWriteGetsItsEvent(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		c := s.idleClient("SELECT INBOX", "IDLE")
		s.slow(serverA, "UID FETCH", 3*time.Second)
		s.direct(ada, "SELECT INBOX", `STORE 1 +FLAGS.SILENT (\Deleted)`, "EXPUNGE")
		s.drain(serverA)
		synctest.Sleep(15 * time.Second)
		s.expectOn(ada, serverB)
		c.expectConnected("* 1 EXPUNGE")
		if events := s.events(); len(events) != 1 {
			t.Errorf("events %+v, want the expunge", events)
		}
	})
}

// TestUnreportedChangeDoesNotFailMove: without IDLE, the watcher has not polled since.
func TestUnreportedChangeDoesNotFailMove(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		for _, server := range []string{serverA, serverB} {
			s.script(server, func(state *poolServerState) {
				state.rewrite = strings.NewReplacer(" IDLE", "", " IMAP4rev2", "").Replace
			})
		}
		c := s.idleClient("SELECT INBOX", "IDLE")
		s.direct(ada, "SELECT INBOX", flagFirst)
		s.drain(serverA)
		synctest.Sleep(settle)
		s.expectOn(ada, serverB)
		c.expectConnected(`\Flagged`)
	})
}

func TestMoveAvoidsFailingServer(t *testing.T) {
	for name, fault := range map[string]func(*poolSite){
		"crashed":     func(s *poolSite) { s.crash(serverB) },
		"unavailable": obstacles["no login"],
	} {
		t.Run(name, func(t *testing.T) {
			onPool(t, "", func(s *poolSite) {
				users := []string{bob, "eve@example.org", "ian@example.org", ada}
				var clients []*poolClient
				for _, user := range users {
					clients = append(clients, s.client(user, "SELECT INBOX", "IDLE"))
				}
				s.up(serverC)
				s.decide(director.Weight+"mail/"+serverB, "1000000")
				fault(s)
				s.drain(serverA)
				synctest.Sleep(40 * time.Second)
				for i, c := range clients {
					c.expectConnected()
					s.expectOn(users[i], serverC)
				}
			})
		})
	}
}

// TestFailoverFromFailingServer: the server is reachable, so the move is a planned one.
func TestFailoverFromFailingServer(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		users := []string{bob, "eve@example.org", ada}
		var clients []*poolClient
		for _, user := range users {
			clients = append(clients, s.client(user, "STATUS INBOX (UNSEEN)"))
		}
		synctest.Sleep(settle)
		s.refuse(serverA, "STATUS", "[UNAVAILABLE] Internal error")
		for range 3 {
			for _, c := range clients {
				c.begin("STATUS INBOX (UNSEEN)")
				c.answer()
			}
		}
		synctest.Sleep(15 * time.Second)
		for i, c := range clients {
			c.ok("NOOP")
			s.expectOn(users[i], serverB)
		}
	})
}

func TestFrozenServerIsLeft(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		c := s.idleClient("SELECT INBOX", "IDLE")
		s.slow(serverA, "", 20*time.Second)
		s.down(serverA)
		synctest.Sleep(2 * settle)
		s.deliver(ada)
		synctest.Sleep(settle)
		s.expectOn(ada, serverB)
		c.expectConnected("* 2 EXISTS")
	})
}

// TestRefusalEndsOnlyItsCredential: neither trust nor the master user replaces the client's own login.
func TestRefusalEndsOnlyItsCredential(t *testing.T) {
	master := "login = 'master'\nmaster_user = 'boss'\nmaster_password = 'secret-boss'\n" +
		"master_style = 'separator'\nmaster_separator = '*'\n"
	for _, keys := range []string{"", master} {
		onPool(t, "trust = '1h'\n"+keys, func(s *poolSite) {
			outdated := s.clientWith(ada, "secret-old", "SELECT INBOX", "IDLE")
			current := s.idleClient("SELECT INBOX", "IDLE")
			s.up(serverC)
			s.decide(director.Weight+"mail/"+serverB, "1000000")
			s.refuse(serverB, "secret-old", "[AUTHENTICATIONFAILED] wrong")
			s.drain(serverA)
			synctest.Sleep(time.Minute)
			outdated.expectEnd("* BYE [EXPIRED]")
			current.expectConnected()
			if tries := s.heard(serverB, "secret-old") + s.heard(serverC, "secret-old"); tries != 1 {
				t.Errorf("the refused password was tried %d times", tries)
			}
			if s.heard(serverB, `"secret"`) == 0 {
				t.Error("the client's own password has not logged in")
			}
		})
	}
}

// TestPostLoginRefusalEndsOnlyItsCredential: the user's other clients do not wait for the login timeout.
func TestPostLoginRefusalEndsOnlyItsCredential(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		atHome := s.clientWith(ada, "secret-home", "SELECT INBOX", "IDLE")
		inOffice := s.idleClient("SELECT INBOX", "IDLE")
		s.script(serverB, func(state *poolServerState) {
			state.answer = func(command string) string {
				if strings.Contains(command, "secret-home") {
					return "* NO [ALERT] Office only"
				}
				return ""
			}
		})
		s.drain(serverA)
		synctest.Sleep(time.Minute)
		atHome.expectEnd("* BYE")
		inOffice.expectConnected()
		if tries := s.heard(serverB, "secret-home"); tries != 1 {
			t.Errorf("the refused login was tried %d times", tries)
		}
	})
}
