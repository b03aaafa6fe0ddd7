package passwordprobe

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A service answers probes after a second.
type service struct {
	Prober
	accepts bool
	broken  bool
	probes  []time.Time
}

func (s *service) probe(ctx context.Context) Result {
	time.Sleep(time.Second)
	s.probes = append(s.probes, time.Now())
	switch {
	case s.broken || ctx.Err() != nil:
		return Inconclusive
	case s.accepts:
		return Accepted
	}
	return Refused
}

// want checks the result of a login, and the number of all probes so far.
func (s *service) want(t *testing.T, l Login, want error, probes int) {
	t.Helper()
	err := s.Check(t.Context(), l, s.probe)
	if err != want || len(s.probes) != probes {
		t.Errorf("%+v: %v after %d probes, want %v after %d", l, err, len(s.probes), want, probes)
	}
}

func TestRefusalCountsForItsClass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(service)
		s.want(t, Login{"usual", "ada"}, nil, 1)
		s.accepts = true
		time.Sleep(Interval - time.Second)
		s.want(t, Login{"usual", "bob"}, nil, 1)
		s.want(t, Login{"new", "bob"}, ErrUnchecked, 2)
		s.want(t, Login{"usual", "bob"}, ErrUnchecked, 3)
	})
}

func TestLengthOfPause(t *testing.T) {
	for broken, length := range map[bool]time.Duration{false: time.Hour, true: Interval} {
		synctest.Test(t, func(t *testing.T) {
			s := &service{RefusalLife: time.Hour, broken: broken}
			s.want(t, Login{Subject: "ada"}, nil, 1)
			time.Sleep(length - time.Second)
			s.want(t, Login{Subject: "bob"}, nil, 1)
			time.Sleep(time.Second)
			s.want(t, Login{Subject: "bob"}, nil, 2)
		})
	}
}

func TestInconclusiveProbeKeepsProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{accepts: true}
		s.want(t, Login{Subject: "ada"}, ErrUnchecked, 1)
		time.Sleep(retryAfter)
		s.broken = true
		s.want(t, Login{Subject: "ada"}, ErrUnchecked, 2)
		s.want(t, Login{Subject: "ada"}, ErrUnchecked, 2)
		s.want(t, Login{Subject: "bob"}, nil, 3)
		s.broken = false
		s.want(t, Login{Subject: "bob"}, ErrUnchecked, 4)
	})
}

// TestProofExpires: a repaired server may hang up on wrong passwords.
func TestProofExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{accepts: true}
		s.want(t, Login{}, ErrUnchecked, 1)
		s.broken = true
		time.Sleep(Interval - 2*time.Second)
		s.want(t, Login{}, ErrUnchecked, 2)
		time.Sleep(time.Second)
		s.want(t, Login{}, nil, 3)
		time.Sleep(time.Minute)
		s.want(t, Login{}, nil, 3)
	})
}

func TestInconclusiveProbesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{accepts: true}
		s.want(t, Login{}, ErrUnchecked, 1)
		s.broken = true
		for i := 1; i < 10; i++ {
			time.Sleep(retryAfter)
			s.want(t, Login{}, ErrUnchecked, 1+min(i, maxFailures))
		}
	})
}

func TestAcceptanceCountsForItsSubject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{accepts: true}
		s.want(t, Login{Subject: "guest"}, ErrUnchecked, 1)
		s.accepts = false
		s.want(t, Login{Subject: "ada"}, nil, 2)
		s.accepts = true
		time.Sleep(time.Minute)
		s.want(t, Login{Subject: "guest"}, ErrUnchecked, 3)
		if got := s.Report().Unchecked; !slices.Equal(got, []string{"guest"}) {
			t.Errorf("reported: %q", got)
		}
		time.Sleep(Interval)
		if got := s.Report().Unchecked; got != nil {
			t.Errorf("still reported: %q", got)
		}
	})
}

func TestRepairAdmitsAllSubjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const subjects = 10
		s := &service{accepts: true}
		for i := range subjects {
			s.want(t, Login{Subject: fmt.Sprint(i)}, ErrUnchecked, i+1)
		}
		s.accepts = false
		time.Sleep(retryAfter)
		for i := range subjects {
			s.want(t, Login{Subject: fmt.Sprint(i)}, nil, subjects+1)
		}
	})
}

func TestSimultaneousLoginsShareAProbe(t *testing.T) {
	for accepts, want := range map[bool]error{true: ErrUnchecked, false: nil} {
		synctest.Test(t, func(t *testing.T) {
			s := &service{accepts: accepts}
			var logins sync.WaitGroup
			for range 20 {
				logins.Go(func() { s.want(t, Login{}, want, 1) })
			}
			logins.Wait()
		})
	}
}

func TestHangUpDoesNotEndAProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{accepts: true}
		ctx, hangUp := context.WithCancel(t.Context())
		hangUp()
		go s.Check(ctx, Login{}, s.probe)
		synctest.Wait()
		err := s.Check(ctx, Login{}, s.probe)
		if err != context.Canceled {
			t.Errorf("a client that hangs up while it waits: %v", err)
		}
		s.want(t, Login{}, ErrUnchecked, 1)
	})
}

func TestOnlyUntestedClassesPassAtTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{accepts: true}
		s.want(t, Login{Class: "error page"}, ErrUnchecked, 1)
		s.accepts = false
		time.Sleep(time.Minute)
		for i := range 4 {
			s.want(t, Login{Class: fmt.Sprint(i)}, nil, i+2)
		}
		s.want(t, Login{Class: "error page"}, ErrUnchecked, 5)
		if s.Report().Skipped {
			t.Error("a skipped probe is reported too early")
		}
		s.want(t, Login{Class: "new"}, nil, 5)
		if !s.Report().Skipped {
			t.Error("the skipped probe is not reported")
		}
	})
}

// TestProofExpiresAtTheLimit: a repaired service must not stay locked because no probe may be sent.
func TestProofExpiresAtTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{accepts: true}
		login := Login{Class: "error page"}
		s.want(t, login, ErrUnchecked, 1)
		expiry := time.Now().Add(Interval)

		s.accepts = false
		time.Sleep(Interval / 2)
		for i := range maxFailures {
			s.want(t, Login{Class: fmt.Sprint(i)}, nil, i+2)
		}
		time.Sleep(time.Until(expiry) - time.Second)
		s.want(t, login, ErrUnchecked, 1+maxFailures)
		time.Sleep(time.Second)
		s.want(t, login, nil, 1+maxFailures)
		if got := s.Report(); !got.Skipped || got.Unchecked != nil {
			t.Errorf("got the report %+v, want only a skipped probe", got)
		}
	})
}

// TestHealthyService: in any traffic, all logins stand, and fail2ban never sees five refusals.
func TestHealthyService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(service)
		random := rand.New(rand.NewPCG(1, 2))
		var logins sync.WaitGroup
		for range 1000 {
			l := Login{Class: fmt.Sprint(random.IntN(9))}
			logins.Go(func() {
				if err := s.Check(t.Context(), l, s.probe); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(time.Duration(random.IntN(2)) * 10 * time.Second)
		}
		logins.Wait()
		for i, fifth := range s.probes[4:] {
			if span := fifth.Sub(s.probes[i]); span < 10*time.Minute {
				t.Errorf("five refusals within %v", span)
			}
		}
	})
}
