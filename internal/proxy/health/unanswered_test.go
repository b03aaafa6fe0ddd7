package health

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestUnanswered(t *testing.T) {
	send := func(a *Server, wait time.Duration) *Session {
		c := a.NewSession()
		c.LoggedIn("ada")
		c.Sent()
		time.Sleep(wait)
		return c
	}
	await := func(sent func(string) func(bool), wait time.Duration) func(abandoned bool) {
		ended := sent("ada")
		time.Sleep(wait)
		return ended
	}
	sentQuit := func(a *Server) func(string) func(bool) {
		sent := time.Now()
		return func(account string) func(bool) { return a.SentQuit(account, func() time.Time { return sent }) }
	}
	works := map[string]func(*Server){
		"a running mail":       func(a *Server) { await(a.SentMail, LateAfter) },
		"a running command":    func(a *Server) { send(a, LateAfter) },
		"a running QUIT":       func(a *Server) { await(sentQuit(a), LateAfter) },
		"an abandoned mail":    func(a *Server) { await(a.SentMail, 0)(true) },
		"an abandoned command": func(a *Server) { send(a, 2*LateAfter).Close() },
		"an abandoned QUIT":    func(a *Server) { await(sentQuit(a), LateAfter)(true) },
		"a timeout": func(a *Server) {
			c := send(a, time.Second)
			c.Close()
			c.TimedOut()
		},
		"an answer after the timeout": func(a *Server) {
			c := send(a, time.Minute)
			c.TimedOut()
			c.Received()
			c.Close()
		},
		"an answered QUIT":         func(a *Server) { await(sentQuit(a), time.Minute)(false) },
		"an answered mail":         func(a *Server) { await(a.SentMail, time.Minute)(false) },
		"an answered command":      func(a *Server) { send(a, time.Minute).Received() },
		"a quick end":              func(a *Server) { send(a, time.Second).Close() },
		"a quick QUIT":             func(a *Server) { await(sentQuit(a), time.Second)(true) },
		"a QUIT behind a download": func(a *Server) { a.SentQuit("ada", time.Now) },
		"a login":                  func(a *Server) { a.Waiting(IMAP, "ada", false) },
		"a recipient":              func(a *Server) { a.Waiting(LMTP, "ada", false) },
	}
	const running = "a running mail, a running command, a running QUIT"
	const mail = running + ", an abandoned mail"
	const all = mail + ", an abandoned command, an abandoned QUIT, a timeout"
	storageError := Result{Outcome: Failed, Err: errors.New("internal error"), FromStorage: true}
	for name, tt := range map[string]struct {
		service     Service
		account     string
		result      Result
		soon, later string
	}{
		"nothing":         {LMTP, "ada", Result{}, all, all},
		"her login":       {IMAP, "ada", ok, all, all},
		"her command":     {Commands, "ada", ok, mail, running},
		"her mail":        {LMTP, "ada", ok, running, running},
		"her error":       {LMTP, "ada", storageError, all, running},
		"another command": {Commands, "bob", ok, all, running},
		"another mail":    {LMTP, "bob", ok, all, running},
	} {
		for work, begin := range works {
			synctest.Test(t, func(t *testing.T) {
				a := new(Monitor).Pin("pool", "a")
				begin(a)
				time.Sleep(time.Second)
				a.Served(tt.service, tt.account, tt.result)
				for _, remain := range []string{tt.soon, tt.later} {
					want := strings.Contains(remain, work)
					got := a.Unanswered().Accounts
					if (len(got) == 1) != want || a.HasAbandoned("ada") != (want && !strings.Contains(running, work)) {
						t.Errorf("%s, then %s: got %q, abandoned: %t", work, name, got, a.HasAbandoned("ada"))
					}
					time.Sleep(abandonedLife)
				}
			})
		}
	}
}

// TestStalledWork: ada's work is late or abandoned, and the server then finishes work of bob.
func TestStalledWork(t *testing.T) {
	for name, tt := range map[string]struct {
		isMail, abandoned bool
		finished          Service
		soon, later       bool
	}{
		"a mail alone":                    {true, false, IMAP, true, true},
		"a mail beside mail":              {true, false, LMTP, false, true},
		"a mail beside commands":          {true, false, Commands, true, true},
		"a command beside mail":           {false, false, LMTP, false, true},
		"a command beside commands":       {false, false, Commands, false, true},
		"an abandoned mail alone":         {true, true, IMAP, true, true},
		"an abandoned mail and a command": {true, true, Commands, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := new(Monitor).Pin("pool", "a")
			sent := time.Now()
			ended := a.await(work{account: "ada", isMail: tt.isMail}, func() time.Time { return sent })
			if tt.abandoned {
				ended(true)
			}
			time.Sleep(LateAfter)
			a.Served(tt.finished, "bob", ok)
			for _, want := range []bool{tt.soon, tt.later} {
				time.Sleep(hangsAfter - time.Second)
				if got := a.Unanswered().Stalled; (len(got) == 1) != want {
					t.Errorf("%s: stalled are %q", name, got)
				}
			}
		})
	}
}

// TestOnlyLaterSuccessElsewhereCounts: an earlier one says nothing about the storage.
func TestOnlyLaterSuccessElsewhereCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := new(Monitor), new(Monitor)
		a := here.Pin("pool", "a")
		store := func() {
			time.Sleep(time.Second)
			there.Pin("pool", "a").Served(LMTP, "ada", ok)
			time.Sleep(time.Second)
		}
		remains := func() bool {
			a.FollowUnanswered()
			for _, q := range here.Questions(time.Now()) {
				here.Learn(q, time.Now(), there.Answer(q))
			}
			return a.HasAbandoned("ada")
		}
		store()
		a.SentMail("ada")(true)
		if !remains() {
			t.Error("an earlier mail has ended the work")
		}
		store()
		if remains() {
			t.Error("a later mail has not ended the work")
		}
	})
}

func TestForgetInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := new(Monitor).Pin("pool", "a")
		for _, account := range []string{"interrupted", "timed out"} {
			c := a.NewSession()
			c.LoggedIn(account)
			c.Sent()
			time.Sleep(LateAfter)
			if account == "timed out" {
				c.TimedOut()
			}
			c.Close()
		}
		a.SentMail("mail")(true)
		for account, remains := range map[string]bool{"interrupted": false, "timed out": true, "mail": true} {
			a.ForgetInterrupted(account)
			if a.HasAbandoned(account) != remains {
				t.Errorf("%s: remains: %t", account, !remains)
			}
		}
	})
}
