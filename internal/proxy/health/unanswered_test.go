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
	works := map[string]func(*Server){
		"a mail":               func(a *Server) { a.SentMail("ada") },
		"a running command":    func(a *Server) { send(a, 2*LateAfter) },
		"an abandoned command": func(a *Server) { send(a, 2*LateAfter).Close() },
		"a timeout":            func(a *Server) { a.GaveUp("ada") },
		"an answered mail":     func(a *Server) { a.SentMail("ada")() },
		"an answered command":  func(a *Server) { send(a, time.Minute).Received() },
		"a quick logout":       func(a *Server) { send(a, time.Second).Close() },
	}
	const commands = "a running command, an abandoned command, a timeout"
	failure := Result{Outcome: Failed, Err: errors.New("internal error")}
	storageError := Result{Outcome: Failed, Err: failure.Err, FromStorage: true}
	for name, tt := range map[string]struct {
		service Service
		result  Result
		remain  string
	}{
		"nothing":           {LMTP, Result{}, "a mail, " + commands},
		"a login":           {IMAP, Result{Outcome: OK}, "a mail, " + commands},
		"a further timeout": {Commands, failure, "a mail, " + commands},
		"a command":         {Commands, Result{Outcome: OK}, "a mail"},
		"a storage's error": {LMTP, storageError, "a mail"},
		"a stored mail":     {LMTP, Result{Outcome: OK}, ""},
	} {
		for work, begin := range works {
			synctest.Test(t, func(t *testing.T) {
				a := new(Monitor).Pin("pool", "a")
				begin(a)
				time.Sleep(2 * hangingAfter)
				a.Served(tt.service, "bob", tt.result)
				time.Sleep(time.Hour)
				want := strings.Contains(tt.remain, work)
				if a.HasUnanswered("ada") != (want && work != "a running command") || a.HasUnanswered("bob") {
					t.Errorf("%s, then %s: HasUnanswered is wrong", work, name)
				}
				if got := a.Unanswered(); (len(got) == 1) != want {
					t.Errorf("%s, then %s: got %q", work, name, got)
				}
			})
		}
	}
}

// TestConcurrentMailIsNotLater: it may have been stored just before the storage stopped.
func TestConcurrentMailIsNotLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := new(Monitor).Pin("pool", "a")
		a.SentMail("ada")
		time.Sleep(10 * time.Millisecond)
		a.Served(LMTP, "bob", Result{Outcome: OK})
		time.Sleep(time.Minute)
		if !a.HasUnanswered("ada") {
			t.Error("the mail is forgotten")
		}
	})
}
