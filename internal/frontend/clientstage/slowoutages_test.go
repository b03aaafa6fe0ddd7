package clientstage

import (
	"testing"
	"time"
)

func nowhere(string) Place { return Place{} }

// wantSlowOutage checks the number of users in the slow outages.
func (s *site) wantSlowOutage(placeOf func(string) Place, want int) {
	s.Helper()
	got := 0
	for _, symptom := range s.SlowOutages(placeOf) {
		got += len(symptom.Users)
	}
	if got != want {
		s.Errorf("got slow outages of %d users, want %d", got, want)
	}
}

func TestSlowOutages(t *testing.T) {
	const pause = SlowOutageLife/2 - time.Minute
	for name, try := range map[string]func(s *site, i int, outcome Outcome){
		"login": func(s *site, i int, outcome Outcome) { s.logIn(i, i, "right", outcome) },
		"RCPT": func(s *site, i int, outcome Outcome) {
			s.use(Command, "MAIL", i, 1, OK)
			s.use(Command, "RCPT", i, 1, outcome)
		},
	} {
		begin := func(s *site) {
			for i := range minUsers {
				s.wantSlowOutage(nowhere, 0)
				s.wait(pause)
				try(s, i, []Outcome{Refused, Failed}[i%2])
			}
			s.wantSlowOutage(nowhere, minUsers)
		}
		onSite(t, name+": it ends an hour after the last failure", 5, func(s *site) {
			begin(s)
			s.wait(SlowOutageLife - time.Second)
			try(s, 0, Refused)
			s.wait(SlowOutageLife - time.Second)
			s.wantSlowOutage(nowhere, minUsers)
			s.wait(time.Second)
			s.wantSlowOutage(nowhere, 0)
		})
		onSite(t, name+": it ends with a success", 5, func(s *site) {
			begin(s)
			try(s, 4, OK)
			try(s, 0, Refused)
			s.wantSlowOutage(nowhere, 0)
		})
		onSite(t, name+": the failures are too far apart", 5, func(s *site) {
			for i := range 5 {
				s.wait(SlowOutageLife / 2)
				try(s, i, Refused)
				s.wantSlowOutage(nowhere, 0)
			}
		})
	}
	onSite(t, "guessers and other commands", 5, func(s *site) {
		for i := range 5 {
			s.logIn(i, i, "guess", Refused)
		}
		s.use(Command, "PUTSCRIPT", 0, 5, Refused)
		s.wantSlowOutage(nowhere, 0)
	})
	onSite(t, "all senders are refused", 5, func(s *site) {
		s.use(Command, "MAIL", 0, minUsers, Refused)
		s.wantSlowOutage(nowhere, minUsers)
	})
	onSite(t, "one server fails", 5, func(s *site) {
		placeOf := func(name string) Place { return Place{Group: map[string]string{user(4): "other"}[name]} }
		s.use(Command, "RCPT", 0, minUsers, Refused)
		s.use(Command, "RCPT", 4, 1, OK)
		s.wantSlowOutage(placeOf, minUsers)
	})
	onSite(t, "each server has only one user", 5, func(s *site) {
		s.use(Command, "RCPT", 0, minUsers, Refused)
		s.wantSlowOutage(func(name string) Place { return Place{Server: name} }, minUsers)
	})
}

// TestPause: an attempt that has only waited in a pause is not slow at its end.
func TestPause(t *testing.T) {
	onSite(t, "", minUsers, func(s *site) {
		for i := range minUsers {
			pending := s.Begin(attemptOf(i, Delivery))
			resume := pending.Pause()
			s.wait(HangAfter)
			resume()
			pending.End(Result{Outcome: Aborted})
		}
		s.want("")
	})
}

// TestUntrustedSASLClient: logins by IMAP do not show that the MTA gets in.
func TestUntrustedSASLClient(t *testing.T) {
	refused := pattern{clients: 1, attempt: peersAt(SASL, Accept, privateAddress), outcome: Unlisted}
	onSite(t, "it has never worked", 1, func(s *site) {
		s.play(refused)
		s.want("accept most")
	})
	onSite(t, "another one has worked", 1, func(s *site) {
		s.Record(Attempt{Protocol: SASL, Stage: Login, User: user(0)}, 0, Result{User: user(0)})
		s.wait(provenFor + time.Second)
		s.play(refused)
		s.want("accept isolated")
	})
}
