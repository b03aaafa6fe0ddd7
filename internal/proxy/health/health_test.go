package health

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var (
	ok          = Result{Outcome: OK}
	unexplained = Result{Outcome: Unexplained, Err: errors.New("go away")}
	busy        = Result{Outcome: Busy, Err: errors.New("silent")}
	timeout     = Result{Outcome: Timeout, Err: errors.New("no route")}
	refused     = Result{Outcome: Refused, Err: errors.New("connection refused")}
	failed      = Result{Outcome: Failed, Err: errors.New("internal error")}
)

// withPool runs a test with two servers of one backend, in fake time. All services have worked on both,
// for the accounts ada, bob, cat, dan and eve.
func withPool(t *testing.T, test func(t *testing.T, a, b *Server)) {
	synctest.Test(t, func(t *testing.T) {
		m := new(Monitor)
		a, b := m.Pin("pool", "a"), m.Pin("pool", "b")
		for _, service := range services {
			serve(a, service, ok, "ada", "bob", "cat")
			serve(b, service, ok, "dan", "eve")
		}
		test(t, a, b)
	})
}

// expect compares the statuses of a server with a text such as "imap full, lmtp failing (advisory)".
func expect(t *testing.T, s *Server, hasSessions bool, want string) {
	t.Helper()
	var list []string
	for _, status := range s.Statuses(hasSessions) {
		text := fmt.Sprint(status.Service, " ", status.State)
		if status.SparesSessions {
			text += " for new sessions"
		}
		if status.Advisory {
			text += " (advisory)"
		}
		list = append(list, text)
	}
	if got := strings.Join(list, ", "); got != want {
		t.Errorf("%s: %q, want %q", s.Address(), got, want)
	}
}

func serve(s *Server, service Service, r Result, accounts ...string) {
	for _, account := range accounts {
		s.Served(service, account, r)
	}
}

// TestBreaker: the breaker opens, lets traffic return, stays open for longer after a failed trial,
// and closes at a success. Other services are not concerned.
func TestBreaker(t *testing.T) {
	withPool(t, func(t *testing.T, a, _ *Server) {
		serve(a, LMTP, failed, "ada", "bob")
		serve(a, IMAP, ok, "ada")
		serve(a, LMTP, Result{}, "dan")
		expect(t, a, true, "")
		serve(a, LMTP, failed, "cat")
		expect(t, a, true, "lmtp failing (advisory)")
		time.Sleep(retryTime)
		expect(t, a, true, "lmtp failing")
		serve(a, LMTP, failed, "eve") // does not prolong the time
		time.Sleep(firstOpen)
		expect(t, a, true, "lmtp failing (advisory)")
		serve(a, LMTP, failed, "dan")
		time.Sleep(firstOpen)
		expect(t, a, true, "lmtp failing")
		serve(a, LMTP, ok, "ada")
		expect(t, a, true, "")
	})
}

func TestAccountsDoNotOpenTheBreaker(t *testing.T) {
	for name, history := range map[string]func(a, b *Server){
		"one account fails again and again": func(a, _ *Server) {
			serve(a, IMAP, failed, "ada", "ada", "ada", "ada")
		},
		"one mailbox has several domains": func(a, _ *Server) {
			serve(a, LMTP, ok, "ada@a.example", "ada@b.example", "ada@c.example")
			serve(a, LMTP, failed, "ada@a.example", "ada@b.example", "ada@c.example")
		},
		"another account works in between": func(a, _ *Server) {
			serve(a, IMAP, failed, "ada", "bob")
			serve(a, IMAP, ok, "dan")
			serve(a, IMAP, failed, "cat", "ada")
		},
		"the accounts have never worked": func(a, _ *Server) {
			for _, service := range services {
				serve(a, service, failed, "mail", "news", "backup")
				serve(a, service, busy, "lp", "irc", "games")
			}
		},
		"the accounts have only logged in": func(a, _ *Server) {
			serve(a, IMAP, ok, "x", "y", "z")
			serve(a, Commands, failed, "x", "y", "z")
			serve(a, LMTP, failed, "x", "y", "z")
		},
		"a test decides": func(a, _ *Server) {
			serve(a, LMTP, Result{Outcome: Failed, Err: failed.Err, AtRcpt: true}, "ada", "bob", "cat")
		},
		"the failures are far apart": func(a, _ *Server) {
			for _, account := range []string{"ada", "bob", "cat"} {
				time.Sleep(forgetAfter * 2 / 3)
				serve(a, IMAP, failed, account)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPool(t, func(t *testing.T, a, b *Server) {
				history(a, b)
				time.Sleep(retryTime)
				expect(t, a, true, "")
			})
		})
	}
}

// TestBrokenAccounts: accounts that fail on two servers are reported but move nobody, until they
// work on a third one.
func TestBrokenAccounts(t *testing.T) {
	withPool(t, func(t *testing.T, a, b *Server) {
		accounts := []string{"ada", "bob", "cat"}
		serve(a, IMAP, failed, accounts...)
		serve(b, IMAP, failed, accounts...)
		time.Sleep(retryTime)
		expect(t, a, true, "imap failing (advisory)")
		serve(a.monitor.Pin("pool", "c"), IMAP, ok, accounts...)
		expect(t, a, true, "imap failing")

		time.Sleep(firstOpen)
		serve(b, IMAP, failed, "dan")
		serve(a, IMAP, failed, "dan")
		expect(t, a, true, "imap failing (advisory)") // no trial by a broken account
		time.Sleep(forgetAfter + time.Second)
		expect(t, a, true, "")
	})
}

func TestFailedFor(t *testing.T) {
	withPool(t, func(t *testing.T, a, b *Server) {
		serve(a, POP3, failed, "ada", "bob")
		serve(a, POP3, ok, "bob")
		if !a.FailedFor("ada") || b.FailedFor("ada") || a.FailedFor("bob") {
			t.Error("only ada should avoid a")
		}
		for _, account := range []string{"cat", "dan", "eve"} {
			b.Avoid(account)
		}
		if !b.FailedFor("cat") {
			t.Error("cat should avoid b")
		}
		time.Sleep(avoidFor)
		expect(t, b, true, "")
		if a.FailedFor("ada") {
			t.Error("ada avoids a for ever")
		}
	})
}

func TestFullOrUnreachable(t *testing.T) {
	connect := func(s *Server, results ...Result) {
		for _, r := range results {
			s.Connected(IMAP, r)
			time.Sleep(time.Second)
		}
	}
	for name, test := range map[string]struct {
		history     func(*Server)
		hasSessions bool
		want        string
	}{
		"one failure":       {func(s *Server) { connect(s, failed, Result{}) }, true, "imap suspect"},
		"recovered":         {func(s *Server) { connect(s, failed, failed, ok) }, true, ""},
		"refused":           {func(s *Server) { connect(s, busy, refused) }, true, "imap unreachable"},
		"no authentication": {func(s *Server) { connect(s, busy, failed) }, true, "imap failing"},
		"cut off":           {func(s *Server) { connect(s, busy, ok, timeout, timeout) }, true, "imap unreachable"},
		"silent":            {func(s *Server) { connect(s, busy, busy) }, true, "imap full"},
		"silent, unused":    {func(s *Server) { connect(s, busy, busy) }, false, "imap unreachable"},
		"queue overflows":   {func(s *Server) { connect(s, busy, timeout, timeout) }, true, "imap full"},
		"sessions answer":   {func(s *Server) { connect(s, timeout); s.Heard(); connect(s, timeout) }, true, "imap full"},
		"frozen":            {func(s *Server) { s.Sent(); time.Sleep(frozenAfter); connect(s, busy, busy) }, true, "imap unreachable"},
		"one slow command":  {func(s *Server) { s.Sent(); time.Sleep(frozenAfter); s.Heard(); connect(s, busy, busy) }, true, "imap full"},
		"long ago":          {func(s *Server) { connect(s, failed, failed); time.Sleep(forgetAfter) }, true, ""},
		"logins hang": {func(s *Server) {
			serve(s, IMAP, busy, "ada", "bob", "cat")
			time.Sleep(retryTime)
		}, true, "imap full"},
		"logins hang, and one account fails": {func(s *Server) {
			serve(s, IMAP, busy, "ada", "bob", "cat")
			time.Sleep(retryTime)
			serve(s, IMAP, failed, "dan")
		}, true, "imap full"},
		"logins hang, then fail": {func(s *Server) {
			serve(s, IMAP, busy, "ada", "bob", "cat")
			time.Sleep(retryTime)
			serve(s, IMAP, failed, "bob", "cat", "dan")
		}, true, "imap failing"},
		"unknown greeting":         {func(s *Server) { connect(s, unexplained, unexplained) }, true, "imap failing for new sessions"},
		"unknown greeting, unused": {func(s *Server) { connect(s, unexplained, unexplained) }, false, "imap unreachable"},
		"logins end in unknown words": {func(s *Server) {
			serve(s, IMAP, unexplained, "ada", "bob", "cat")
			time.Sleep(retryTime)
		}, true, "imap failing for new sessions"},
		"logins hang, unused": {func(s *Server) {
			serve(s, IMAP, busy, "ada", "bob", "cat")
			time.Sleep(retryTime)
		}, false, "imap failing"},
		"full, and failures of accounts": {func(s *Server) {
			connect(s, busy, busy)
			serve(s, IMAP, failed, "ada", "bob", "cat")
		}, true, "imap full"},
	} {
		t.Run(name, func(t *testing.T) {
			withPool(t, func(t *testing.T, a, _ *Server) {
				test.history(a)
				expect(t, a, test.hasSessions, test.want)
			})
		})
	}
}

func TestProbeDue(t *testing.T) {
	withPool(t, func(t *testing.T, s, _ *Server) {
		due := func(when string, service Service, want bool) {
			t.Helper()
			if s.ProbeDue(service) != want {
				t.Errorf("%s: a probe of %s is due: %t", when, service, !want)
			}
		}
		due("at first", IMAP, true)
		due("at first", LMTP, false)
		for range 10 {
			s.Heard()
			time.Sleep(QuietAfter / 2)
			due("with commands", IMAP, false)
		}
		s.Connected(POP3, ok)
		time.Sleep(QuietAfter / 2)
		due("with other protocols", IMAP, false)
		time.Sleep(QuietAfter / 2)
		due("without traffic", IMAP, true)

		s.Heard()
		s.Sent()
		s.Connecting(LMTP)
		due("at once", IMAP, false)
		due("at once", LMTP, false)
		time.Sleep(slowAfter)
		due("while a command waits", IMAP, true)
		due("while a connection waits", LMTP, true)
		s.Connected(IMAP, ok)
		due("after a probe", IMAP, false)

		s.Connected(LMTP, failed)
		due("after one failure", LMTP, true)
		s.Connected(LMTP, failed)
		due("after two failures", LMTP, false)
		time.Sleep(retryEvery)
		due("later", LMTP, true)
	})
}

// TestMemoryIsBounded: clients choose the names of accounts, and lookups those of servers.
func TestMemoryIsBounded(t *testing.T) {
	m := new(Monitor)
	member := m.Pin("pool", "a")
	for i := range 2 * max(maxAccounts, maxOthers) {
		member.Served(IMAP, fmt.Sprint("user", i), failed)
		m.Server("lookup", fmt.Sprint("host", i))
	}
	if m.accounts.Size() != maxAccounts || len(m.Unpinned()) != maxOthers || len(member.services[IMAP].breaker.failures) != maxFailures {
		t.Errorf("%d accounts, %d servers", m.accounts.Size(), len(m.Unpinned()))
	}
	if m.Server("pool", "a") != member {
		t.Error("a member of a pool was forgotten")
	}
	m.Unpin(member)
	if m.Server("pool", "a") == member {
		t.Error("a removed member is remembered")
	}
}

// TestChangesAreSignalled: the director need not wait for its next round.
func TestChangesAreSignalled(t *testing.T) {
	withPool(t, func(t *testing.T, s, _ *Server) {
		signalled := func(after string, want bool) {
			t.Helper()
			got := len(s.Changed()) > 0
			if got {
				<-s.Changed()
			}
			if got != want {
				t.Errorf("after %s: %t", after, got)
			}
		}
		s.Connected(IMAP, ok)
		serve(s, IMAP, ok, "ada")
		signalled("usual traffic", false)
		s.Connected(IMAP, failed)
		signalled("a failed connection", true)
		s.Connected(IMAP, ok)
		signalled("the next connection", true)

		serve(s, IMAP, failed, "ada", "bob", "cat")
		time.Sleep(retryTime)
		s.Statuses(true)
		time.Sleep(firstOpen)
		serve(s, IMAP, failed, "dan")
		signalled("a failed trial", true)
		serve(s, IMAP, ok, "dan")
		signalled("a success", true)
	})
}

// TestHistoryOfAccountsEnds: an old failure on another server does not make an account broken.
func TestHistoryOfAccountsEnds(t *testing.T) {
	withPool(t, func(t *testing.T, a, b *Server) {
		accounts := []string{"ada", "bob", "cat"}
		serve(b, IMAP, failed, accounts...)
		time.Sleep(forgetAfter + time.Second)
		serve(a, IMAP, failed, accounts...)
		time.Sleep(retryTime)
		expect(t, a, true, "imap failing")
		serve(a, IMAP, ok, accounts...)
		if n := a.monitor.accounts.Size(); n != 0 {
			t.Errorf("%d accounts are remembered", n)
		}
	})
}

// TestFrozenWithoutCommands: a server that does not greet is only full, unless something else is silent too.
func TestFrozenWithoutCommands(t *testing.T) {
	silent := Result{Outcome: Busy, Err: os.ErrDeadlineExceeded}
	for _, test := range []struct {
		lmtp      Result
		slowWrite bool
		hangs     bool
		want      string
	}{
		{ok, false, false, "imap full"},
		{refused, false, false, "imap full, lmtp unreachable"},
		{silent, false, false, "imap unreachable, lmtp unreachable"},
		{ok, true, false, "imap unreachable"},
		{ok, true, true, "imap full"},
		{silent, true, true, "imap unreachable, lmtp unreachable"},
	} {
		withPool(t, func(t *testing.T, a, _ *Server) {
			session := a.NewSession()
			session.LoggedIn("ada")
			if test.slowWrite {
				session.Sent()
				a.Connected(IMAP, ok)
			}
			if test.hangs {
				a.SetJudgedByLMTP(true)
			}
			synctest.Sleep(frozenAfter + time.Second)
			for range minAttempts {
				a.Connected(IMAP, silent)
			}
			for range minAttempts {
				if a.ProbeDue(LMTP) {
					a.Connected(LMTP, test.lmtp)
				}
			}
			expect(t, a, true, test.want)
		})
	}
}
