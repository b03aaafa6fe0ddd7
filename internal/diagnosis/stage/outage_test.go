package stage

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// TestTotalOutage: if every attempt at a stage fails, a restart does not make it less severe.
func TestTotalOutage(t *testing.T) {
	const users = 12
	tests := []struct {
		stage   Stage
		outcome Outcome
	}{
		{ProxyHeader, Failed},
		{TLS, Failed},
		{Login, Failed},
		{Login, Refused},
		{Command, Failed},
		{Command, Refused},
		{Notification, Failed},
		{Delivery, Failed},
		{Delivery, Refused},
	}
	for _, test := range tests {
		for _, known := range []int{0, users} {
			name := fmt.Sprintf("%s %s, %d known users", test.stage, test.outcome, known)
			onSite(t, name, known, func(s *site) {
				for range minRepeats {
					for i := range users {
						s.record(attemptOf(i, test.stage), test.outcome)
					}
				}
				s.want(string(test.stage) + " most")
			})
		}
	}
	for _, at := range []Stage{Login, Command, Notification, Delivery} {
		for _, known := range []int{0, users} {
			onSite(t, fmt.Sprintf("%s hangs, %d known users", at, known), known, func(s *site) {
				for i := range users {
					pending := s.Begin(attemptOf(i, at))
					defer pending.Cancel()
				}
				time.Sleep(HangAfter)
				s.want(string(at) + " most slow")
			})
		}
	}
}

// TestBouncesOfUsersWithoutDomain: users log in as "bob", and mail for "bob@example.org" bounces.
func TestBouncesOfUsersWithoutDomain(t *testing.T) {
	const users = 6
	for first, want := range map[int]string{0: "delivery most", firstUnknown: ""} {
		onSite(t, fmt.Sprint("recipients from ", first), users, func(s *site) {
			s.record(Attempt{Stage: Delivery, User: "postmaster@example.org", Address: address(firstUnknown)}, OK)
			for i := range users {
				bounce := attemptOf(first+i, Delivery)
				bounce.User += "@example.org"
				s.record(bounce, Refused)
			}
			s.want(want)
		})
	}
}

// TestBouncesAfterOneDelivery: a single known recipient tells an outage from spam.
func TestBouncesAfterOneDelivery(t *testing.T) {
	onSite(t, "", 0, func(s *site) {
		s.record(attemptOf(0, Delivery), OK)
		s.use(Delivery, "", 1, minUnknownClients, Refused)
		s.want("")
		s.record(attemptOf(0, Delivery), Refused)
		s.want("delivery most")
		s.record(attemptOf(firstUnknown, Delivery), OK)
		s.want("")
	})
}

// TestDelayedGuessers: logins with unknown passwords may hang at a healthy node.
func TestDelayedGuessers(t *testing.T) {
	guess := func(s *site) {
		for i := range 20 {
			pending := s.Begin(attemptOf(firstUnknown+i, Login))
			s.Cleanup(pending.Cancel)
		}
		time.Sleep(HangAfter)
	}
	t.Run("in the throttle", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &site{T: t}
			s.ThrottleDelay = func(string, netip.Addr) time.Duration { return HangAfter }
			guess(s)
			s.want("")
		})
	})
	t.Run("at the backend, while a user logs in", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &site{T: t}
			guess(s)
			s.logIn(0, 0, "right", OK)
			s.want("")
		})
	})
}

// attemptOf returns an attempt of the user with the number i.
func attemptOf(i int, at Stage) Attempt {
	a := Attempt{Protocol: "imap", Stage: at, Address: address(i)}
	switch at {
	case Login:
		a.User = user(i)
		a.Password = "right"
	case Command, Notification:
		a.User = user(i)
	case Delivery:
		a.User = user(i)
		a.Address = address(firstUnknown) // the MTA
	}
	return a
}
