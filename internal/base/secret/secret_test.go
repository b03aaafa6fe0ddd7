package secret

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A server accepts one password, and records those that it gets.
type server struct {
	mu       sync.Mutex
	password string
	refusal  Verdict
	vagueFor string // a password whose refusal is always Ambiguous
	got      []string
}

func (s *server) logIn(password string) (Verdict, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.got = append(s.got, password)
	switch password {
	case s.password:
		return Accepted, nil
	case s.vagueFor:
		return Ambiguous, errors.New("no " + password)
	}
	return s.refusal, errors.New("no " + password)
}

// TestRotation plays steps that begin with the password "old" at both sides. "S:x" changes the
// server, "N:x" the node with a trial, and "P:x" the node without one. "down" is an outage, "vague"
// makes refusals Ambiguous, and "V:x" only those of x. "ok" and "fail" are requests with their results,
// and "R" reports a rejection to Replace.
func TestRotation(t *testing.T) {
	for name, c := range map[string]struct{ steps, sent, failure string }{
		"no change":             {"N:old ok", "old", ""},
		"server first":          {"S:new fail N:new ok", "old new new", ""},
		"node first":            {"N:new ok ok", "new old old", "no new"},
		"node, then server":     {"N:new ok S:new ok ok", "new old old new new", ""},
		"both wrong":            {"N:typo S:new fail fail fail", "typo old typo old old", "no typo"},
		"corrected":             {"N:typo S:new fail N:new ok", "typo old typo new new", ""},
		"taken back":            {"N:typo N:old S:new fail", "typo old", ""},
		"a reload tries again":  {"N:new S:x fail S:new N:new ok", "new old new new new", ""},
		"trial in an outage":    {"down N:new S:old ok", "new old", "no new"},
		"an outage is no turn":  {"N:new down fail S:new ok", "new old old new", ""},
		"a passing rejection":   {"N:new S:x fail S:old ok S:new ok", "new old new old old new", ""},
		"request as trial":      {"S:new P:new ok ok", "new new", ""},
		"request falls back":    {"P:new ok ok", "new old old", "no new"},
		"request in an outage":  {"P:new down fail S:new ok", "new old new", ""},
		"a standby follows":     {"P:new S:new P:newer ok", "newer new", "no newer"},
		"untried, taken back":   {"P:typo P:old ok", "old", ""},
		"untried, twice":        {"P:new P:new ok", "new old", "no new"},
		"failed, then another":  {"N:typo P:new ok", "typo new old", "no new"},
		"only the old is vague": {"N:new S:x V:old fail S:new ok", "new old new old new", ""},
		"Replace tries twice":   {"P:new S:x R R R", "new new", "no new"},
		"vague trial":           {"vague N:new", "new", ""},
		"vague, old works":      {"vague N:new ok ok", "new new old old", "no new"},
		"vague is no turn":      {"vague N:new ok S:x vague fail S:new vague ok", "new new old old new old new", ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := &server{password: "old", refusal: Rejected}
			v := New("old")
			for i, step := range strings.Fields(c.steps) {
				action, password, _ := strings.Cut(step, ":")
				switch action {
				case "S":
					s.password, s.refusal = password, Rejected
				case "down":
					s.password, s.refusal = "", Unknown
				case "vague":
					s.refusal = Ambiguous
				case "V":
					s.vagueFor = password
				case "R":
					v.Replace(t.Context(), v.Current(), s.logIn)
				case "N":
					v.Change(password, s.logIn)
				case "P":
					v.Propose(password)
				default:
					err := v.Use(t.Context(), s.logIn)
					if (err == nil) != (action == "ok") {
						t.Errorf("step %d: %v", i, err)
					}
				}
			}
			if sent := strings.Join(s.got, " "); sent != c.sent {
				t.Errorf("sent %q, want %q", sent, c.sent)
			}
			failure := ""
			if err := v.Failure(); err != nil {
				failure = err.Error()
			}
			if failure != c.failure {
				t.Errorf("the failure is %q, want %q", failure, c.failure)
			}
		})
	}
}

// Requests that are rejected at the same time share one trial, and all succeed if that does.
func TestSimultaneousRejections(t *testing.T) {
	const requests = 20
	for next, wantSent := range map[string]int{"new": 1 + requests, "typo": 2} {
		synctest.Test(t, func(t *testing.T) {
			s := &server{password: "old", refusal: Rejected}
			v := New("old")
			v.Change(next, s.logIn)
			s.password = "new"
			answer := make(chan struct{})
			var running sync.WaitGroup
			for range requests {
				running.Go(func() {
					err := v.Use(t.Context(), func(password string) (Verdict, error) {
						if password != "old" {
							<-answer
						}
						return s.logIn(password)
					})
					if (err == nil) != (next == "new") {
						t.Errorf("%s: %v", next, err)
					}
				})
			}
			synctest.Wait()
			close(answer)
			running.Wait()
			sent := slices.DeleteFunc(s.got, func(password string) bool { return password != next })
			if len(sent) != wantSent {
				t.Errorf("%s was sent %d times, want %d", next, len(sent), wantSent)
			}
		})
	}
}

// A slow trial holds up no request beyond its deadline, and does not undo a later reload.
func TestSlowTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := New("old")
		answer := make(chan struct{})
		go v.Change("new", func(string) (Verdict, error) {
			<-answer
			return Accepted, nil
		})
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 1)
		defer cancel()
		if v.Replace(ctx, "old", nil) {
			t.Error("replaced before the end of the trial")
		}
		s := &server{password: "old"}
		if err := v.Use(t.Context(), s.logIn); err != nil || len(s.got) != 1 {
			t.Errorf("a request during the trial has sent %q: %v", s.got, err)
		}
		v.Propose("old")
		close(answer)
		synctest.Wait()
		if v.Current() != "old" {
			t.Errorf("the secret is %q", v.Current())
		}
	})
}

// A request may blame the new secret while the first trial of another request is still running. That
// trial does not use up the retry.
func TestOverlappingFirstTrials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{password: "old", refusal: Ambiguous}
		v := New("old")
		v.Propose("new")
		oldAnswer, newAnswer := make(chan struct{}), make(chan struct{})
		go v.Use(t.Context(), func(password string) (Verdict, error) {
			if password == "old" {
				<-oldAnswer
			}
			return s.logIn(password)
		})
		synctest.Wait()
		go v.Try(func(string) (Verdict, error) {
			<-newAnswer
			return Rejected, errors.New("no")
		})
		synctest.Wait()
		close(oldAnswer)
		synctest.Wait()
		close(newAnswer)
		synctest.Wait()
		s.password, s.refusal = "new", Rejected
		if err := v.Use(t.Context(), s.logIn); err != nil {
			t.Errorf("after the server's change: %v", err)
		}
	})
}

// TestDatabase: each failure may try the new secret, the first at once and later ones every ten seconds.
func TestDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{password: "old", refusal: Rejected}
		v := NewForDatabase("old", func(a, b string) bool { return a == b })
		v.Change("new", s.logIn)
		s.password = "" // an outage
		for range 25 {
			if v.Replace(t.Context(), "old", s.logIn) {
				t.Fatal("a secret that has failed is in use")
			}
			time.Sleep(time.Second)
		}
		if len(s.got) != 4 {
			t.Errorf("%d trials, want the first, and one each after 0, 10 and 20 seconds", len(s.got))
		}
		s.password = "new"
		time.Sleep(5 * time.Second)
		if !v.Replace(t.Context(), "old", s.logIn) || v.Current() != "new" || v.Failure() != nil {
			t.Errorf("the secret is %q, and the failure %v", v.Current(), v.Failure())
		}
	})
}
