package clientstage

import (
	"fmt"
	"testing"
	"time"
)

// every returns the outcome of attempt i, if every nth one has the outcome bad.
func every(n, i int, bad Outcome) Outcome {
	if i%n == 0 {
		return bad
	}
	return OK
}

func TestIntermittentFaults(t *testing.T) {
	for _, bad := range []Outcome{Failed, Refused} {
		for _, n := range []int{2, 3} {
			onSite(t, fmt.Sprint("one login of ", n, " is ", bad, ", and is repeated"), 20, func(s *site) {
				attempts := 0
				for i := range 20 {
					for outcome := bad; outcome != OK; attempts++ {
						outcome = every(n, attempts, bad)
						s.logIn(i, i, "right", outcome)
					}
				}
				s.want("login many intermittent")
			})
			onSite(t, fmt.Sprint("one command of ", n, " is ", bad, ", for all users at once"), 5, func(s *site) {
				for round := range 20 {
					s.use(Command, "FETCH", 0, 5, every(n, round, bad))
					s.use(Command, "NOOP", 0, 5, OK)
					if round > n {
						s.want("command many intermittent")
					}
				}
			})
		}
	}
	onSite(t, "every second command is slow", 5, func(s *site) {
		for round := range 4 {
			took := []time.Duration{SlowAfter, 0}[round%2]
			for i := range 5 {
				s.wait(took)
				s.Record(Attempt{Stage: Command, User: user(i)}, took, Result{})
			}
		}
		s.want("command many slow intermittent")
	})
	onSite(t, "the fault ends", 5, func(s *site) {
		for round := range 4 {
			s.use(Command, "FETCH", 0, 5, every(2, round, Failed))
		}
		for range 2 * 100 / minFailedShare {
			s.use(Command, "FETCH", 0, 5, OK)
		}
		s.want("")
	})
	onSite(t, "the fault becomes an outage", 5, func(s *site) {
		for round := range 4 {
			s.use(Command, "FETCH", 0, 5, every(2, round, Failed))
		}
		s.wait(provenFor)
		s.use(Command, "FETCH", 0, 5, Failed)
		s.want("command most")
	})
}

func TestNotIntermittent(t *testing.T) {
	onSite(t, "an outage has ended, and two users have broken mailboxes", 20, func(s *site) {
		broken := func() {
			s.use(Command, "SELECT", 0, 2, Failed)
			s.use(Command, "SELECT", 0, 2, OK)
		}
		broken()
		s.use(Command, "SELECT", 0, 20, Failed)
		s.use(Command, "SELECT", 0, 20, OK)
		broken()
		s.want("")
	})
	onSite(t, "commands from the time of an outage fail late", 20, func(s *site) {
		s.use(Command, "FETCH", 0, 10, Failed)
		s.use(Command, "FETCH", 0, 10, OK)
		for i := 10; i < 20; i++ {
			s.Record(Attempt{Protocol: "imap", Stage: Command, User: user(i), Operation: "FETCH"}, time.Second, Result{Outcome: Failed})
		}
		s.use(Command, "FETCH", 10, 10, OK)
		s.want("")
	})
	onSite(t, "users mistype their passwords", 10, func(s *site) {
		for i := range 100 {
			s.logIn(i%10, i%10, "typo", Refused)
			s.logIn(i%10, i%10, "right", OK)
		}
		s.want("")
	})
	onSite(t, "each user has a refusal now and then", 10, func(s *site) {
		for round := range 100 {
			s.use(Command, "FETCH", 0, 10, every(10, round, Refused))
		}
		s.want("")
	})
}
