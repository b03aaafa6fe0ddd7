package callout

import (
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
)

const (
	// Interval is the time between two callouts of a server. It is shortInterval if an outage is likely.
	Interval      = 10 * time.Second
	shortInterval = 2 * time.Second
	// Without a Verdict, a failed callout is repeated for failureLife, and its outage reported for outageLife.
	failureLife = 2 * time.Minute
	outageLife  = 15 * time.Minute
	// A pool avoids a server for firstAvoid, and twice as long after each further failure.
	firstAvoid = 15 * time.Second
	maxAvoid   = 2 * time.Minute
)

// A state has one node's callouts of one server.
//
// Invariant: only a callout begins a Verdict, and only if no delivery has succeeded and no Verdict has ended
// while it ran. While there is a Verdict, each callout is followed by another.
type state struct {
	due      time.Time // of the next callout; zero if none is needed
	began    time.Time // the last callout
	running  bool
	outdated bool      // the result of the running callout will not count
	returned time.Time // when the server was put back into use
	decided  time.Time // Record.At in the last step

	passed    time.Time // see Status
	recovered time.Time // like passed, but only after a failure
	evidence
}

// evidence has the failures since the server has last accepted a recipient.
type evidence struct {
	noneAccepted bool
	failure      Failure // the last one
	outage       Failure // the last one with enough refusals
	timesAvoided int
	avoidUntil   time.Time
}

// An event is one of the following types. The methods of Tracker describe them.
type event interface{ isEvent() }

type (
	tick        struct{}
	requested   struct{ interval time.Duration }
	returned    struct{}
	userRefused struct{}
	delivered   struct{}
	ended       struct{ Result }
)

func (tick) isEvent()        {}
func (requested) isEvent()   {}
func (returned) isEvent()    {}
func (userRefused) isEvent() {}
func (delivered) isEvent()   {}
func (ended) isEvent()       {}

// An action is the work that a step leaves to its caller.
type action uint8

const (
	nothing action = iota
	runCallout
	beginVerdict // from state.outage
	endVerdict
)

// step returns the state after an event. stored is the server's present Record.
func step(s state, stored Record, e event, now time.Time) (state, action) {
	deferring := stored.Verdict != nil
	if !deferring && !stored.At.Equal(s.decided) { // a Verdict has ended, on any node
		s.clear()
		s.passed = now
		s.recovered = now
	}
	s.decided = stored.At

	act := nothing
	switch e := e.(type) {
	case tick:
		act = s.beginIfDue(now)
	case requested:
		s.dueAfter(e.interval)
	case returned:
		s.returned = now
		s.due = now
		s.timesAvoided = 0
		s.avoidUntil = time.Time{}
	case userRefused:
		if deferring {
			s.avoid(now)
		}
	case delivered:
		s.clear()
		if deferring {
			act = endVerdict
		}
	case ended:
		act = s.end(e.Result, deferring, now)
	}
	return s, act
}

// clear follows the news that the server works, which makes callouts needless.
func (s *state) clear() {
	s.evidence = evidence{}
	s.due = time.Time{}
	s.outdated = true
}

// dueAfter makes a callout due when an interval after the last one has passed.
func (s *state) dueAfter(interval time.Duration) {
	due := s.began.Add(interval)
	if s.due.IsZero() || due.Before(s.due) {
		s.due = due
	}
}

func (s *state) beginIfDue(now time.Time) action {
	if s.running || s.due.IsZero() || now.Before(s.due) {
		return nothing
	}
	s.due = time.Time{}
	s.began = now
	s.running = true
	s.outdated = false
	return runCallout
}

// end takes the result of a callout.
func (s *state) end(r Result, deferring bool, now time.Time) action {
	s.running = false
	if deferring {
		s.dueAfter(Interval)
	}
	switch {
	case s.outdated:
	case r.Accepted:
		s.pass(now)
		if deferring {
			return endVerdict
		}
	default:
		s.fail(r, now)
		if !deferring && len(r.Missing) >= MinRefused {
			return beginVerdict
		}
	}
	return nothing
}

func (s *state) pass(now time.Time) {
	if s.noneAccepted {
		s.recovered = now
	}
	s.passed = now
	s.evidence = evidence{}
}

// fail follows a callout without an accepted recipient. That of an outage is repeated, so that the outage
// stays visible without mail, and its end shows.
func (s *state) fail(r Result, now time.Time) {
	s.noneAccepted = true
	if len(r.Refused) > 0 {
		s.failure = Failure{r, now}
	} else if now.Sub(s.returned) < Interval { // the pool may not have routed anybody there yet
		s.dueAfter(shortInterval)
	}
	if r.IsOutage() {
		s.outage = s.failure
	}
	if len(r.Refused) > MinRefused {
		s.avoid(now)
	}
	if s.failure.IsOutage() && now.Sub(s.failure.At) < failureLife {
		s.dueAfter(Interval)
	}
}

// avoid begins Status.Avoid, but does not prolong it.
func (s *state) avoid(now time.Time) {
	if now.Before(s.avoidUntil) {
		return
	}
	s.timesAvoided++
	s.avoidUntil = now.Add(backoff.Delay(firstAvoid, maxAvoid, s.timesAvoided))
}

func (s *state) status(stored Record, now time.Time) Status {
	status := Status{Avoid: now.Before(s.avoidUntil), NoneAccepted: s.noneAccepted, Passed: s.passed}
	switch {
	case stored.Verdict != nil:
		status.Deferring = true
		status.Outage = Result{Refused: stored.Verdict.Recipients, Err: errors.New(stored.Verdict.Reply)}
	case now.Sub(s.outage.At) < outageLife:
		status.Outage = s.outage.Result
	}
	return status
}
