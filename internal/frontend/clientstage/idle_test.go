package clientstage

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// idle records a silence of user i, which ends after a pause.
func (s *site) idle(i int, pause, lasted time.Duration, outcome Outcome) {
	s.wait(pause)
	s.Record(Attempt{Protocol: "imap", Stage: Idle, Address: address(i), User: user(i)}, lasted, Result{Outcome: outcome})
}

func TestIdleTimeout(t *testing.T) {
	const timeout = 50 * time.Second
	onSite(t, "it cuts many users", 10, func(s *site) {
		s.idle(9, 0, 7*time.Second, Refused) // a phone
		for i := range minCuts {
			s.want("")
			s.idle(i, 0, timeout/2, OK)
			s.idle(i, time.Second, timeout+time.Duration(i)*time.Millisecond, Refused)
		}
		s.want("idle many")
		if remedy := s.Symptoms()[0].Remedy; !strings.Contains(remedy, "imap.keepalive below 50s") {
			s.Error(remedy)
		}
	})
	onSite(t, "two users have clients that hang up on time", 10, func(s *site) {
		for i := range 100 {
			s.idle(i%2, time.Second, timeout, Refused)
		}
		s.want("")
	})
	onSite(t, "an app hangs up on time, but other clients stay", 10, func(s *site) {
		for i := range 5 {
			s.idle(i, time.Second, timeout, Refused)
			s.idle(5+i, time.Second, 2*time.Minute, OK)
		}
		s.want("")
	})
	onSite(t, "a load balancer is restarted", 10, func(s *site) {
		for i := range 10 {
			s.idle(i, time.Millisecond, timeout+time.Duration(i)*50*time.Millisecond, Refused)
		}
		s.want("")
	})
	onSite(t, "phones drop at random", 30, func(s *site) {
		random := rand.New(rand.NewPCG(1, 2))
		for range 5000 {
			pause := time.Duration(random.ExpFloat64() * float64(15*time.Second))
			s.idle(random.IntN(30), pause, time.Duration(random.Int64N(int64(2*time.Minute))), Refused)
			s.want("")
		}
	})
}
