package health

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

var noLogin = Result{Outcome: NoLogin, Err: errors.New("no login")}

func TestInspections(t *testing.T) {
	logIn := func(s *Server) {
		time.Sleep(2 * time.Second)
		s.Served(POP3, "ada", Result{Outcome: OK})
	}
	logInHidden := func(s *Server) {
		logIn(s)
		s.AcceptedHiddenLogin(POP3)
	}
	missLogin := func(s *Server) { s.Inspected(POP3, noLogin, false) }
	fail := func(s *Server) { s.Inspected(POP3, Result{Outcome: Unusable, Err: errors.New("expired")}, false) }
	pass := func(s *Server) { s.Inspected(POP3, Result{Outcome: OK}, false) }
	passSlowly := func(s *Server) { s.Inspected(POP3, Result{Outcome: OK}, true) }
	wait := func(s *Server) { s.InspectionIsSlow(POP3) }
	type steps []func(*Server)
	for name, test := range map[string]struct {
		steps       steps
		fails, slow bool
	}{
		"no login":                       {steps{missLogin}, true, false},
		"a login follows":                {steps{missLogin, logIn}, false, false},
		"the login is gone":              {steps{logIn, missLogin}, true, false},
		"the login is hidden":            {steps{logInHidden, missLogin}, false, false},
		"it was hidden long ago":         {steps{logInHidden, logIn, missLogin}, true, false},
		"another fault beside that":      {steps{logInHidden, fail}, true, false},
		"a repair":                       {steps{fail, pass}, false, false},
		"the inspection waits":           {steps{wait}, false, true},
		"it has passed slowly":           {steps{fail, passSlowly}, false, true},
		"the next one is prompt":         {steps{passSlowly, pass}, false, false},
		"it waits again after a failure": {steps{fail, wait}, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := new(Monitor).Server("mail", "a:110")
			for _, step := range test.steps {
				step(s)
			}
			got := s.Symptoms()
			if (len(got.Checks) > 0) != test.fails || (len(got.SlowServices) > 0) != test.slow {
				t.Errorf("%s: got the failures %+v and the slow services %v", name, got.Checks, got.SlowServices)
			}
			if statuses := s.Statuses(false); len(statuses) > 0 {
				t.Errorf("%s: the director sees %+v", name, statuses)
			}
		})
	}
}

// TestHiddenLoginOnAnotherNode: a standby has no logins of its own.
func TestHiddenLoginOnAnotherNode(t *testing.T) {
	var active, standby Monitor
	active.Server("mail", "a:110").Served(POP3, "ada", Result{Outcome: OK})
	active.Server("mail", "a:110").AcceptedHiddenLogin(POP3)
	s := standby.Server("mail", "a:110")
	s.Inspected(POP3, noLogin, false)
	for _, q := range standby.Questions(time.Now()) {
		standby.Learn(q, time.Now(), active.Answer(q))
	}
	if failed := s.Symptoms().Checks; len(failed) > 0 {
		t.Errorf("got %+v", failed)
	}
}
