package health

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/callout"
)

// consult lets a node learn from another one.
func consult(m, other *Monitor) {
	for _, q := range m.Questions(time.Time{}) {
		m.Learn(q, time.Now(), other.Answer(q))
	}
}

// TestNothingHasWorked: operators are told, but nobody moves until the accounts are known to work.
func TestNothingHasWorked(t *testing.T) {
	accounts := []string{"ada", "bob", "cat"}
	for name, test := range map[string]struct {
		elsewhere func(other *Monitor)
		want      string
	}{
		"no node has had a success": {func(*Monitor) {}, "lmtp failing (advisory)"},
		"other accounts work":       {func(m *Monitor) { serve(m.Pin("pool", "b"), LMTP, ok, "dan") }, ""},
		"only another service works": {
			func(m *Monitor) { serve(m.Pin("pool", "a"), IMAP, ok, "dan") }, "lmtp failing (advisory)",
		},
		"only another backend works": {
			func(m *Monitor) { serve(m.Pin("other", "a"), LMTP, ok, accounts...) }, "lmtp failing (advisory)",
		},
		"the accounts got mail on another server": {
			func(m *Monitor) { serve(m.Pin("pool", "b"), LMTP, ok, accounts...) }, "lmtp failing",
		},
		"the accounts have logged in, and the server has never delivered": {
			func(m *Monitor) { serve(m.Pin("pool", "a"), IMAP, ok, accounts...) }, "lmtp failing",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var m, other Monitor
				test.elsewhere(&other)
				time.Sleep(time.Second)
				a := m.Pin("pool", "a")
				serve(a, LMTP, failed, accounts...)
				consult(&m, &other)
				time.Sleep(retryTime)
				expect(t, a, true, test.want)
			})
		})
	}
}

// TestSuccessOnAnotherNode: it keeps a pool's users on their server, but must not hide that one node
// cannot use a single server.
func TestSuccessOnAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m, other Monitor
		member, single := m.Pin("pool", "a"), m.Server("mail", "a")
		for _, s := range []*Server{member, single} {
			serve(s, Commands, ok, "ada", "bob", "cat")
			serve(s, Commands, failed, "ada", "bob", "cat")
			time.Sleep(time.Second)
			serve(other.Server(s.Upstream(), "a"), Commands, ok, "dan")
		}
		consult(&m, &other)
		time.Sleep(retryTime)
		expect(t, member, true, "")
		expect(t, single, true, "imap commands failing")
		if got := m.Questions(time.Now()); got != nil {
			t.Errorf("old failures cause the questions %v", got)
		}
	})
}

// TestFailuresOnThreeNodes: each of three users comes through another node. Operators are told, until any
// node has a success; outside of a pool, only a node's own failures have an effect.
func TestFailuresOnThreeNodes(t *testing.T) {
	for _, upstream := range []string{"pool", "single"} {
		synctest.Test(t, func(t *testing.T) {
			var nodes [3]Monitor
			var servers []*Server
			for i, account := range []string{"ada", "bob", "cat"} {
				server := nodes[i].Server(upstream, "a")
				if upstream == "pool" {
					server = nodes[i].Pin(upstream, "a")
				}
				servers = append(servers, server)
				serve(server, POP3, ok, account)
			}
			time.Sleep(time.Second)
			serve(servers[0], POP3, failed, "ada", "never-worked")
			serve(servers[1], POP3, failed, "bob")
			serve(servers[2], POP3, failed, "cat")
			consult(&nodes[2], &nodes[0])
			expect(t, servers[2], true, "")
			consult(&nodes[2], &nodes[1])
			time.Sleep(time.Minute)
			want := "pop3 failing"
			if upstream == "single" {
				want += " (advisory)"
			}
			expect(t, servers[2], true, want)

			serve(servers[0], POP3, ok, "ada")
			for _, other := range []*Monitor{&nodes[0], &nodes[1]} {
				for _, q := range nodes[2].Questions(time.Now()) {
					nodes[2].Learn(q, time.Now(), other.Answer(q))
				}
			}
			expect(t, servers[2], true, "")
			if got := nodes[2].Questions(time.Now()); got != nil {
				t.Errorf("%s: questions after the problem: %v", upstream, got)
			}
		})
	}
}

// TestRetriesAtStandby: the MTA offers a standby only the mail that the active node has deferred.
func TestRetriesAtStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var standby, active Monitor
		serve(active.Server("mail", "a"), LMTP, ok, "ada", "bob", "cat")
		time.Sleep(time.Second)
		s := standby.Server("mail", "a")
		serve(s, LMTP, failed, "ada", "bob", "cat")
		consult(&standby, &active)
		time.Sleep(time.Minute)
		expect(t, s, true, "lmtp failing")
		serve(active.Server("mail", "a"), LMTP, ok, "dan")
		for _, q := range standby.Questions(time.Now()) {
			standby.Learn(q, time.Now(), active.Answer(q))
		}
		expect(t, s, true, "")
	})
}

// TestFirstDeliveryElsewhere: it ends the problem that early spam has caused, however much later it comes.
func TestFirstDeliveryElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m, other Monitor
		s := m.Server("mail", "a")
		serve(s, LMTP, failed, "news", "backup", "www-data")
		time.Sleep(time.Minute)
		expect(t, s, true, "lmtp failing (advisory)")
		serve(other.Server("mail", "a"), LMTP, ok, "ada")
		for _, q := range m.Questions(time.Now()) {
			m.Learn(q, time.Now(), other.Answer(q))
		}
		expect(t, s, true, "")
	})
}

// TestSpamHidesNoOutage: accounts that never worked neither fill the breaker, nor fail its trial.
func TestSpamHidesNoOutage(t *testing.T) {
	withPool(t, func(t *testing.T, a, _ *Server) {
		for i := range 2 * maxFailures {
			serve(a, LMTP, failed, fmt.Sprint("spam", i))
		}
		serve(a, LMTP, failed, "ada", "bob", "cat")
		time.Sleep(retryTime)
		expect(t, a, true, "lmtp failing")
		time.Sleep(firstOpen)
		serve(a, LMTP, failed, "spam")
		expect(t, a, true, "lmtp failing (advisory)")
	})
}

// TestNeverWorkedAccounts: they are listed, and the MTA's next attempt goes to another server.
func TestNeverWorkedAccounts(t *testing.T) {
	withPool(t, func(t *testing.T, a, _ *Server) {
		serve(a, LMTP, failed, "ada", "news")
		if got := a.Symptoms().NeverWorked; !slices.Equal(got, []string{"news"}) {
			t.Errorf("got %q, want news", got)
		}
		if got := a.HaveWorked([]string{"ada", "news"}); !slices.Equal(got, []string{"ada"}) {
			t.Errorf("got %q, want ada", got)
		}
		time.Sleep(forgetAfter / 2)
		if a.FailedFor("ada") || !a.FailedFor("news") {
			t.Error("only news should avoid the server")
		}
	})
}

// TestFullMailboxes: a server may say so of all mailboxes, but another one would say the same.
func TestFullMailboxes(t *testing.T) {
	withPool(t, func(t *testing.T, a, _ *Server) {
		for _, account := range []string{"ada", "bob", "cat"} {
			expect(t, a, true, "")
			serve(a, LMTP, Result{Outcome: Declined, Err: failed.Err}, account)
			time.Sleep(time.Minute)
		}
		expect(t, a, true, "lmtp failing (advisory)")
	})
}

func TestResultsOfCallouts(t *testing.T) {
	withPool(t, func(t *testing.T, a, _ *Server) {
		recipients := []string{"ada", "bob", "cat"}
		status := callout.Status{Outage: callout.Result{Refused: recipients, Err: failed.Err}}
		a.monitor.Callouts = func(*Server) callout.Status { return status }
		expect(t, a, true, "lmtp failing (advisory)")
		status.Avoid = true
		expect(t, a, true, "lmtp failing")
		status = callout.Status{Passed: time.Now()}
		expect(t, a, true, "")

		serve(a, LMTP, failed, recipients...)
		status.Passed = time.Now().Add(time.Second) // they have failed after DATA
		time.Sleep(retryTime)
		expect(t, a, true, "lmtp failing")
	})
}

// TestHandshakes: their failures are the server's, and a probe does not end them.
func TestHandshakes(t *testing.T) {
	withPool(t, func(t *testing.T, a, _ *Server) {
		a.HandshakeFailed(POP3, refused)
		a.HandshakeSucceeded(POP3)
		a.HandshakeFailed(POP3, refused)
		expect(t, a, true, "")
		a.HandshakeFailed(POP3, refused)
		a.Connected(POP3, ok)
		expect(t, a, true, "pop3 failing")
		a.HandshakeSucceeded(POP3)
		expect(t, a, true, "")
	})
}

// TestBouncesAtRcpt: they count only while nothing was ever delivered, since no test is possible then.
func TestBouncesAtRcpt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(Monitor).Server("mail", "a")
		for _, want := range []string{"lmtp failing (advisory)", ""} {
			for _, account := range []string{"ada", "bob", "cat"} {
				time.Sleep(3 * time.Minute)
				s.Served(LMTP, account, Result{Outcome: Declined, Err: failed.Err, AtRcpt: true})
			}
			expect(t, s, true, want)
			serve(s, LMTP, ok, "ada", "bob", "cat")
		}
	})
}

// TestSilentLMTP: only deliveries show that it is merely full. IMAP sessions do not.
func TestSilentLMTP(t *testing.T) {
	withPool(t, func(t *testing.T, a, _ *Server) {
		time.Sleep(frozenAfter)
		a.Connected(LMTP, busy)
		a.Connected(LMTP, busy)
		time.Sleep(time.Second)
		a.Heard()
		expect(t, a, true, "lmtp unreachable")
		serve(a, LMTP, ok, "ada")
		expect(t, a, true, "lmtp full")
	})
}
