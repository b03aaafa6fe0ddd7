package proxy

import (
	"encoding/base64"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/mailbox"
)

const (
	ada           = "ada@example.org"
	bob           = "bob@example.org"
	isThunderbird = `ID ("name" "Thunderbird")`
	flagFirst     = `STORE 1 +FLAGS (\Flagged)`
	// settle is enough for a client to become idle, and for a move without obstacles.
	settle = 3 * time.Second
)

// causes are the ways in which ada gets from serverA to serverB.
var causes = map[string]func(*poolSite){
	"drain": func(s *poolSite) { s.drain(serverA) },
	"move":  func(s *poolSite) { s.decide(director.Moved+"mail/"+ada, "mail/"+serverB) },
	"down":  func(s *poolSite) { s.down(serverA) },
	"crash": func(s *poolSite) { s.crash(serverA) },
}

// withAndWithoutQResync runs a test with servers that number changes, and with others.
func withAndWithoutQResync(t *testing.T, f func(s *poolSite)) {
	t.Run("QRESYNC", func(t *testing.T) { onPool(t, "", f) })
	t.Run("mirror", func(t *testing.T) {
		onPool(t, "", func(s *poolSite) {
			s.replace(" QRESYNC", "", serverA, serverB)
			f(s)
		})
	})
}

// idleClient returns an idle client of ada, who has one mail.
func (s *poolSite) idleClient(commands ...string) *poolClient {
	s.Helper()
	s.direct(ada, appendCommand)
	c := s.client(ada, commands...)
	synctest.Sleep(settle)
	s.expectOn(ada, serverA)
	s.events()
	return c
}

func TestIdleClientsStay(t *testing.T) {
	for name, cause := range causes {
		t.Run(name, func(t *testing.T) {
			withAndWithoutQResync(t, func(s *poolSite) {
				desktop := s.client(ada)
				phone := s.idleClient("SELECT INBOX", "IDLE")
				s.slow(serverB, "LOGIN", 2*time.Second)
				cause(s)
				synctest.Sleep(time.Second)
				s.direct(ada, appendCommand)
				synctest.Sleep(15 * time.Second)

				s.expectOn(ada, serverB)
				phone.expectConnected("* 2 EXISTS")
				if events := s.events(); len(events) != 1 || events[0].Change.Added.String() != "2" {
					s.Errorf("events %+v, want only the new mail", events)
				}
				desktop.ok("SELECT INBOX", "* 2 EXISTS")
				desktop.ok(flagFirst)
				synctest.Sleep(settle)
				phone.expectConnected(`\Flagged`)
			})
		})
	}
}

func TestDomainStaysTogether(t *testing.T) {
	onPool(t, "keep_together = 'domain'\n", func(s *poolSite) {
		other := s.client(bob, "SELECT INBOX", "IDLE")
		phone := s.idleClient("SELECT INBOX", "IDLE")
		s.drain(serverA)
		synctest.Sleep(2 * settle)
		s.expectOn(ada, serverB)
		s.expectOn(bob, serverB)
		phone.expectConnected()
		other.expectConnected()
	})
}

// TestCommandWaitsForMove: at each step of the move, it runs once, and at the new server.
func TestCommandWaitsForMove(t *testing.T) {
	for _, after := range []time.Duration{time.Millisecond, 500 * time.Millisecond, 1500 * time.Millisecond, 3 * time.Second} {
		onPool(t, "", func(s *poolSite) {
			c := s.idleClient("SELECT INBOX")
			s.slow(serverA, "LOGOUT", 900*time.Millisecond)
			s.slow(serverB, "LOGIN", 2*time.Second)
			s.drain(serverA)
			synctest.Sleep(after)
			c.ok(appendCommand, "* 2 EXISTS")
			if old, next := s.heard(serverA, "APPEND"), s.heard(serverB, "APPEND"); old != 0 || next != 1 {
				t.Errorf("after %v: %d writes at the old server and %d at the new one", after, old, next)
			}
		})
	}
}

func TestSlowLogoutKeepsUserOnOldServer(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		c := s.idleClient("SELECT INBOX", "IDLE")
		s.slow(serverA, "LOGOUT", 4*time.Second)
		s.drain(serverA)
		synctest.Sleep(3 * time.Second)
		s.expectOn(ada, serverA)
		synctest.Sleep(settle)
		s.expectOn(ada, serverB)
		c.expectConnected()
	})
}

// TestBusyClientFinishesAtOldServer: meanwhile, the commands of an idle one cannot prolong the drain.
func TestBusyClientFinishesAtOldServer(t *testing.T) {
	for name, first := range map[string]struct {
		command string
		pause   time.Duration
	}{
		"COPY":     {"COPY 1 INBOX", 900 * time.Millisecond},
		"download": {"FETCH 1 BODY.PEEK[]", 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			onPool(t, "", func(s *poolSite) {
				busy := s.client(ada, isThunderbird, "SELECT INBOX")
				idle := s.idleClient()
				busy.ok("NOOP")
				busy.ok(first.command)
				s.drain(serverA)
				synctest.Sleep(first.pause)
				idle.begin("CREATE Later")
				busy.ok(flagFirst)
				idle.expectOK()
				if s.heard(serverA, "UID STORE") != 1 || s.heard(serverB, "CREATE") != 1 {
					t.Error("want the STORE at the old server, and the CREATE at the new one")
				}
				busy.ok("FETCH 1 FLAGS", `\Flagged`) // it has become idle in time
			})
		})
	}
}

func TestClientThatNeverPausesEnds(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		busy := s.client(ada)
		idle := s.idleClient("SELECT INBOX", "IDLE")
		busy.ok("NOOP")
		s.drain(serverA)
		began := time.Now()
		for !busy.Closed() && time.Since(began) < time.Minute {
			busy.begin("NOOP")
			synctest.Sleep(200 * time.Millisecond)
		}
		busy.expectIn(busy.received(), "* BYE")
		synctest.Sleep(settle)
		idle.expectConnected()
		s.expectOn(ada, serverB)
	})
}

func (s *poolSite) clientWithToken(user string) *poolClient {
	s.Helper()
	c := s.connect(s.node)
	token := base64.StdEncoding.EncodeToString([]byte("user=" + user + "\x01auth=Bearer secret-token\x01\x01"))
	c.ok("AUTHENTICATE XOAUTH2 " + token)
	return c
}

func TestClientWithTokenEnds(t *testing.T) {
	onPool(t, "tokens = ['xoauth2']\n", func(s *poolSite) {
		withToken := s.clientWithToken(ada)
		withToken.ok("IDLE")
		withPassword := s.idleClient("SELECT INBOX", "IDLE")
		s.drain(serverA)
		synctest.Sleep(settle)
		withToken.expectEnd("* BYE")
		withPassword.expectConnected()
		if s.heard(serverB, "XOAUTH2") > 0 {
			t.Error("the token was used again")
		}
	})
}

func TestClientsEndWithoutMove(t *testing.T) {
	for name, end := range map[string]func(*poolSite){
		"no other server": func(s *poolSite) {
			s.down(serverB)
			s.drain(serverA)
		},
		"kick": func(s *poolSite) { s.store.Relocate(ada) },
		"kick during a move": func(s *poolSite) {
			s.drain(serverA)
			synctest.Sleep(500 * time.Millisecond)
			s.store.Relocate(ada)
		},
		"reload during a move": func(s *poolSite) {
			s.drain(serverA)
			synctest.Sleep(500 * time.Millisecond)
			s.store.SetServers(nil)
		},
		"migration during a move": func(s *poolSite) {
			s.drain(serverA)
			synctest.Sleep(500 * time.Millisecond)
			s.store.Revoke(accountOf(ada), &mailbox.Error{Kind: mailbox.Unavailable, Text: "paused"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			onPool(t, "", func(s *poolSite) {
				c := s.idleClient("SELECT INBOX", "IDLE")
				end(s)
				synctest.Sleep(settle)
				c.expectEnd("* BYE")
				if held := s.director.Held(); len(held) > 0 || s.heard(serverB, "LOGIN") > 0 {
					t.Errorf("held: %v, or a login at the other server", held)
				}
			})
		})
	}
}

func TestWhichRoutesKeepClients(t *testing.T) {
	const pool = "servers = ['a', 'b']\nkeep_separator = true\n"
	for name, tt := range map[string]struct {
		keys   string
		lookup source.Backend
		keeps  bool
	}{
		"pool":          {pool, nil, true},
		"relay mode":    {pool + "mode = 'relay'\n", nil, false},
		"lookup":        {pool, passwdFile(t, ada+":{PLAIN}secret | \n"), false},
		"single server": {"address = 'a'\n", nil, false},
	} {
		r, err := start(t, tt.keys, tt.lookup).route("imap", ada, "secret")
		must(t, err)
		if r.keepsClients() != tt.keeps {
			t.Errorf("%s: want %t", name, tt.keeps)
		}
	}
}

// TestLoginsOfMovesYield: their queue is far longer than the login timeout.
func TestLoginsOfMovesYield(t *testing.T) {
	onPool(t, "login_interval = '1s'\nlogin_burst = 2\nlogin_timeout = '5s'\n", func(s *poolSite) {
		var clients []*poolClient
		for i := range 30 {
			clients = append(clients, s.client(fmt.Sprintf("u%d@example.org", i), "SELECT INBOX"))
		}
		synctest.Sleep(settle)
		s.down(serverA)
		synctest.Sleep(settle)
		if held := s.director.Held(); held["mail/"+serverA] > 0 {
			t.Errorf("the queue holds up the old server: %v", held)
		}

		began := time.Now()
		s.client(bob)
		for _, c := range clients[:3] {
			c.ok("NOOP")
		}
		s.client("u3@example.org")
		if took := time.Since(began); took > 7*time.Second {
			t.Errorf("clients have waited for %v", took)
		}
		synctest.Sleep(time.Minute)
		for _, c := range clients {
			c.ok("NOOP")
		}
	})
}

// TestCachesOfOldServerAreNotUsed: its mod-sequences are the same as the new one's, but its flags are not.
func TestCachesOfOldServerAreNotUsed(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		s.direct(ada, "CREATE Other", "CREATE Third", appendCommand, "SELECT INBOX", `STORE 1 +FLAGS (\Draft)`, "COPY 1 Other", "COPY 1 Third")
		s.replace(`(\Draft`, `(\Answered`, serverB)
		s.client(ada, "EXAMINE Third", "FETCH 1 FLAGS", "LOGOUT")
		synctest.Sleep(time.Hour) // only its tracker remains
		c := s.idleClient("EXAMINE Other", "FETCH 1 FLAGS", "EXAMINE INBOX", "FETCH 1 FLAGS")
		expectFlag := func(flag string) {
			t.Helper()
			c.ok("FETCH 1 FLAGS", flag)
			for _, name := range []string{"Other", "Third", "INBOX"} {
				c.ok("EXAMINE " + name)
				c.ok("FETCH 1 FLAGS", flag)
			}
		}
		s.drain(serverA)
		synctest.Sleep(500 * time.Millisecond)
		expectFlag(`\Answered`)

		c.ok("LOGOUT")
		s.up(serverA)
		synctest.Sleep(time.Minute + director.UserExpiry)
		c = s.client(ada, "EXAMINE INBOX")
		s.expectOn(ada, serverA)
		expectFlag(`\Draft`)
	})
}

func TestUnwatchedMailboxMayDiffer(t *testing.T) {
	onPool(t, "", func(s *poolSite) {
		s.direct(ada, "CREATE Other")
		c := s.idleClient("SELECT Other", "SELECT INBOX")
		s.drain(serverA)
		synctest.Sleep(500 * time.Millisecond)
		s.direct(ada, "DELETE Other", "CREATE Other")
		c.ok("SELECT Other")
		if events := s.events(); len(events) > 0 {
			t.Errorf("events %+v", events)
		}
	})
}

func TestNotifyOutlastsMove(t *testing.T) {
	withAndWithoutQResync(t, func(s *poolSite) {
		s.direct(ada, "CREATE Other")
		c := s.idleClient("NOTIFY SET (personal (MessageNew MessageExpunge MailboxName))")
		c.received()
		s.drain(serverA)
		synctest.Sleep(time.Minute)
		s.expectOn(ada, serverB)
		if text := c.received(); text != "" {
			s.Errorf("notifications without a change: %q", text)
		}
		s.direct(ada, "SELECT INBOX", "COPY 1 Other", "CREATE Third")
		synctest.Sleep(time.Minute)
		text := c.received()
		c.expectIn(text, `STATUS "Other"`, "Third")
		if strings.Count(text, "* LIST") != 1 {
			s.Errorf("notifications %q, want one LIST", text)
		}
	})
}

// TestMovesUnderLoad moves users back and forth while commands, logins and deliveries arrive.
func TestMovesUnderLoad(t *testing.T) {
	withAndWithoutQResync(t, func(s *poolSite) {
		const userCount, drains = 6, 6
		var ends atomic.Bool
		var work sync.WaitGroup
		every := func(d time.Duration, f func()) {
			work.Go(func() {
				for !ends.Load() {
					elapse(d)
					f()
				}
			})
		}
		users := make([]string, userCount)
		phones := make([]*poolClient, userCount)
		added := make([]atomic.Int32, userCount)
		for i := range users {
			user := fmt.Sprintf("u%d@example.org", i)
			users[i] = user
			phones[i] = s.client(user, "SELECT INBOX", "IDLE")
			offset := time.Duration(i) * 70 * time.Millisecond
			writer := s.client(user)
			every(1300*time.Millisecond+offset, func() {
				writer.begin(appendCommand)
				answer := writer.answer()
				if writer.succeeded(answer) {
					added[i].Add(1)
					return
				}
				writer.expectIn(answer, "* BYE")
				writer = s.client(user)
			})
			every(700*time.Millisecond+offset, func() {
				s.deliver(user)
				added[i].Add(1)
			})
			every(1100*time.Millisecond+offset, func() {
				c := s.clientWith(user, fmt.Sprint("secret", time.Now().Unix()%3))
				c.begin("EXAMINE INBOX")
				c.answer()
				c.HangUp()
			})
		}
		for round := range drains {
			server := []string{serverA, serverB}[round%2]
			s.drain(server)
			elapse(8 * time.Second)
			if held := s.director.Held(); held["mail/"+server] > 0 {
				s.Errorf("round %d: held %v", round, held)
			}
			s.up(server)
		}
		ends.Store(true)
		work.Wait()
		synctest.Sleep(settle)

		for i, user := range users {
			exists := fmt.Sprintf("* %d EXISTS", added[i].Load())
			phones[i].expectConnected(exists)
			phones[i].expectIn(s.direct(user, "EXAMINE INBOX"), exists)
		}
	})
}
