package upstream_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// forEachLogin runs f on one and on two nodes, with each way to verify passwords.
func forEachLogin(t *testing.T, f func(s *site)) {
	for _, how := range []string{"own", "master", "lookup"} {
		for nodes := 1; nodes <= 2; nodes++ {
			t.Run(fmt.Sprint(how, "/", nodes), func(t *testing.T) {
				onSite(t, nodes, func(o *upstream.ServerOptions) { o.ManyServers = how == "lookup" }, func(s *site) {
					switch how {
					case "master":
						s.route = withMaster
					case "lookup":
						s.route = s.byLookup
					}
					f(s)
				})
			})
		}
	}
}

// TestOldPasswordStaysDead: after a change of the password and a kick, clients with the old password
// end, whether the owner has logged in with the new one or not.
func TestOldPasswordStaysDead(t *testing.T) {
	for _, ownerFirst := range []bool{false, true} {
		forEachLogin(t, func(s *site) {
			unselected, selected := s.client(0, "secret", "STATUS INBOX (MESSAGES)"), s.client(0, "secret", "SELECT INBOX")
			elapse(time.Second)
			s.accept("new")
			s.kick()
			if ownerFirst {
				s.client(1, "new", "SELECT INBOX", appendTo("INBOX", "private"))
			}
			unselected.ends("SELECT INBOX")
			selected.ends("NOOP")
			s.client(1, "new", "SELECT INBOX")
			if s.refused > 1 {
				s.Errorf("the server has seen %d failed logins", s.refused)
			}
		})
	}
}

// TestKickOfQuietClient: a client that has sent nothing for a long time still has a connection, so a
// kick reaches it.
func TestKickOfQuietClient(t *testing.T) {
	forEachLogin(t, func(s *site) {
		c := s.client(0, "secret")
		elapse(10 * time.Minute)
		s.accept("new")
		s.kick()
		elapse(2 * time.Second)
		if got := c.received(); !strings.HasPrefix(got, "* BYE [EXPIRED]") {
			s.Errorf("the client has received %q", got)
		}
	})
}

// TestChangeWithoutKick: like a direct connection, a client outlives a change of its password.
func TestChangeWithoutKick(t *testing.T) {
	forEachLogin(t, func(s *site) {
		c := s.client(0, "secret", "SELECT INBOX")
		elapse(time.Second)
		s.accept("new")
		s.direct().ok(appendTo("INBOX", "one"))
		c.ok("NOOP", "* 1 EXISTS")
	})
}

// TestNewOwnerOfAName: the new owner of a name gets neither connections nor cached data of the earlier
// one, although their mailboxes have the same names and UIDVALIDITY. The earlier one learns nothing
// of the new one's mail.
func TestNewOwnerOfAName(t *testing.T) {
	for _, loggedOut := range []bool{false, true} {
		forEachLogin(t, func(s *site) {
			first := s.direct()
			s.newOwner("other")
			second, server := s.direct(), s.server
			s.set(func() { s.server, s.passwords = first.server, []string{"secret"} })
			for _, subject := range []string{"b earlier", "a earlier"} {
				first.ok(appendTo("INBOX", subject))
			}
			for _, subject := range []string{"a later", "b later"} {
				second.ok(appendTo("INBOX", subject))
			}
			first.ok("SELECT INBOX")
			first.ok(`STORE 1 +FLAGS (\Flagged)`)
			validity := func(c *siteClient) string { return strings.Fields(c.ok("STATUS INBOX (UIDVALIDITY)"))[4] }
			if validity(first) != validity(second) {
				s.Fatal("the mailboxes have different UIDVALIDITY")
			}
			read := []string{"SELECT INBOX", "FETCH 1:* (ENVELOPE)", "FETCH 1:* (FLAGS)", "SORT (SUBJECT) UTF-8 ALL"}
			earlier := s.client(0, "secret", read...)
			if loggedOut {
				earlier.ok("LOGOUT")
				elapse(2 * time.Minute)
			}
			s.set(func() { s.server, s.passwords = server, []string{"other"} })
			for node := range s.nodes {
				c := s.client(node+1, "other", read[0])
				if answer := c.ok(read[1], "a later") + c.ok(read[2]); strings.Contains(answer, "earlier") || strings.Contains(answer, "Flagged") {
					s.Errorf("the new owner gets %q", answer)
				}
				c.ok(read[3], "* SORT 1 2\r\n")
			}
			if !loggedOut {
				s.direct().ok(appendTo("INBOX", "c later"))
				elapse(time.Minute)
				if answer := earlier.ok("NOOP") + earlier.ok(read[1], "a earlier"); strings.Contains(answer, "later") || strings.Contains(answer, "EXISTS") {
					s.Errorf("the earlier owner gets %q", answer)
				}
			}
		})
	}
}

// TestAppPasswords: clients with two valid passwords have a watcher each. If one password is withdrawn,
// only its clients end.
func TestAppPasswords(t *testing.T) {
	for _, withdrawn := range []string{"phone", "laptop"} {
		forEachLogin(t, func(s *site) {
			s.accept("phone", "laptop")
			selected := map[string]*siteClient{"phone": s.client(0, "phone", "SELECT INBOX"), "laptop": s.client(1, "laptop", "SELECT INBOX")}
			unselected := map[string]*siteClient{"phone": s.client(0, "phone"), "laptop": s.client(1, "laptop")}
			elapse(time.Second)
			watching := 0
			for _, n := range s.nodes {
				watching += n.store.Stats()[0].Watching
			}
			if watching != 2 {
				s.Errorf("%d watchers", watching)
			}
			valid := map[string]string{"phone": "laptop", "laptop": "phone"}[withdrawn]
			s.accept(valid)
			s.kick()
			unselected[valid].ok(appendTo("INBOX", "one"))
			unselected[withdrawn].ends("SELECT INBOX")
			selected[withdrawn].ends("NOOP")
			selected[valid].ok("NOOP", "* 1 EXISTS")
		})
	}
}

// TestWaitingClientEnds: a client that only waits gets BYE, even if the mailbox's watcher uses another
// password, on any node.
func TestWaitingClientEnds(t *testing.T) {
	for node := range 2 {
		forEachLogin(t, func(s *site) {
			s.accept("phone", "laptop")
			phone, laptop := s.client(node, "phone", "SELECT INBOX"), s.client(node+1, "laptop", "SELECT INBOX")
			elapse(time.Second)
			s.accept("laptop")
			s.kick()
			elapse(2 * time.Second)
			if got := phone.received(); !strings.HasPrefix(got, "* BYE [EXPIRED]") {
				s.Errorf("the client has received %q", got)
			}
			laptop.ok("NOOP")
		})
	}
}

// TestSamePasswordCostsNothing: nodes with the same password do not verify it again for each other.
func TestSamePasswordCostsNothing(t *testing.T) {
	onSite(t, 3, nil, func(s *site) {
		for node := range 6 {
			s.client(node, "secret")
		}
		if n := s.heard("LOGIN"); n != 3 {
			s.Errorf("%d logins", n)
		}
	})
}

// TestKickEndsTrust: after an administrator's kick, the server decides on the next login.
func TestKickEndsTrust(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.client(0, "secret", "LOGOUT")
		s.accept("new")
		s.nodes[0].store.Relocate("ada")
		if answer := s.open(s.nodes[0].ln).run("LOGIN ada secret"); !strings.Contains(answer, "NO [AUTHENTICATIONFAILED]") {
			s.Errorf("the old password: %q", answer)
		}
	})
}

// TestAccountStateOfTwoPasswords: administrators see one account and one INBOX.
func TestAccountStateOfTwoPasswords(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.accept("phone", "laptop")
		s.client(0, "phone", "SELECT INBOX")
		s.client(0, "laptop", "SELECT INBOX")
		elapse(settled)
		list := s.nodes[0].store.AccountsOf("ada")
		if len(list) != 1 || len(list[0].Watches) != 1 || list[0].Connections.Watching != 2 {
			s.Errorf("states %+v, want one with one watch and two watching connections", list)
		}
	})
}

// TestCutDownloadAfterPasswordChange: a client that leaves in a download does not cost another one the
// connection that they share.
func TestCutDownloadAfterPasswordChange(t *testing.T) {
	smallSkip := func(o *upstream.ServerOptions) { o.Dialer.Limits.Skip = 64 << 10 }
	onSite(t, 1, smallSkip, func(s *site) {
		direct := s.direct()
		text := "Subject: large\r\n\r\n" + strings.Repeat("0123456789\r\n", 50_000)
		for range 4 {
			direct.ok(fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(text), text))
		}
		staying, leaving := s.client(0, "secret", "SELECT INBOX"), s.client(0, "secret", "SELECT INBOX")
		elapse(settled)
		s.accept("new")
		leaving.Send("f FETCH 1:* (BODY.PEEK[])\r\n")
		leaving.Close()
		elapse(settled)
		staying.ok("FETCH 1 (BODY.PEEK[HEADER])", "large")
	})
}
