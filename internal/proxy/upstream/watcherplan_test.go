package upstream

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

var planTime = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func TestWatcherSteps(t *testing.T) {
	soon, past := planTime.Add(time.Second), planTime.Add(-time.Second)
	const idleTime = time.Minute
	idling := func(change func(*watcherState)) watcherState {
		s := watcherState{lease: leaseResynced, mayKeepConn: true, hasIdle: true, idleTime: idleTime}
		change(&s)
		return s
	}
	cases := map[string]struct {
		state watcherState
		want  watcherStep
	}{
		"new":                    {watcherState{}, watcherStep{kind: stepRequest}},
		"requested":              {watcherState{requested: true, compareAt: past}, watcherStep{kind: stepAwaitLease}},
		"after a failure":        {watcherState{retryAt: soon, urgency: urgent}, watcherStep{stepBackOff, soon}},
		"a client shortens it":   {watcherState{retryAt: soon, waiterRetryAt: past, hasWaiters: true}, watcherStep{kind: stepRequest}},
		"a client does not rest": {watcherState{requested: true, hasWaiters: true, restUntil: soon}, watcherStep{kind: stepBorrow}},
		"a hint does":            {watcherState{requested: true, urgency: urgent, restUntil: soon}, watcherStep{stepAwaitLease, soon}},
		"a write can wait":       {watcherState{requested: true, urgency: whenLeased}, watcherStep{kind: stepAwaitLease}},
		"but not for long":       {watcherState{requested: true, urgency: whenLeased, degraded: true}, watcherStep{kind: stepBorrow}},
		"nor a backlog":          {watcherState{requested: true, backlogged: true, degraded: true}, watcherStep{kind: stepBorrow}},
		"polled by STATUS":       {watcherState{requested: true, degraded: true, compareAt: soon}, watcherStep{stepAwaitLease, soon}},
		"a new lease":            {watcherState{lease: leaseNew}, watcherStep{kind: stepFollow}},
		"a borrowed one":         {watcherState{lease: leaseFollowing, unpolled: true}, watcherStep{kind: stepNoop}},
		"after its resync":       {watcherState{lease: leaseResynced, unpolled: true}, watcherStep{kind: stepRelease}},

		"nothing to do":     {idling(func(*watcherState) {}), watcherStep{stepIdle, planTime.Add(idleTime)}},
		"a report":          {idling(func(s *watcherState) { s.reported = true }), watcherStep{kind: stepResync}},
		"a request":         {idling(func(s *watcherState) { s.unpolled = true }), watcherStep{kind: stepNoop}},
		"after its NOOP":    {idling(func(s *watcherState) { s.polled = true }), watcherStep{kind: stepResync}},
		"a regular NOOP":    {idling(func(s *watcherState) { s.noopAt = past }), watcherStep{kind: stepNoop}},
		"until it":          {idling(func(s *watcherState) { s.noopAt = soon }), watcherStep{stepIdle, soon}},
		"a comparison":      {idling(func(s *watcherState) { s.compareAt = past }), watcherStep{kind: stepCompare}},
		"a deleted mailbox": {idling(func(s *watcherState) { s.reopen = true }), watcherStep{kind: stepCompare}},
		"refused IDLE":      {idling(func(s *watcherState) { s.idleFrom = soon }), watcherStep{stepPause, soon}},
		"preempted":         {idling(func(s *watcherState) { s.mayKeepConn = false }), watcherStep{kind: stepRelease}},
		"stopped":           {idling(func(s *watcherState) { s.stopping = true }), watcherStep{kind: stepRelease}},
	}
	for name, c := range cases {
		if got := c.state.next(planTime); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func drawWatcherState(t *rapid.T) watcherState {
	flag := func(name string) bool { return rapid.Bool().Draw(t, name) }
	moment := func(name string) time.Time {
		return rapid.SampledFrom([]time.Time{{}, planTime.Add(-time.Second), planTime, planTime.Add(time.Second)}).Draw(t, name)
	}
	s := watcherState{
		stopping:      flag("stopping"),
		unpolled:      flag("unpolled"),
		polled:        flag("polled"),
		reported:      flag("reported"),
		compareAt:     moment("compareAt"),
		restUntil:     moment("restUntil"),
		lease:         rapid.SampledFrom([]leaseState{noLease, leaseNew, leaseFollowing, leaseResynced}).Draw(t, "lease"),
		requested:     flag("requested"),
		degraded:      flag("degraded"),
		backlogged:    flag("backlogged"),
		retryAt:       moment("retryAt"),
		waiterRetryAt: moment("waiterRetryAt"),
		mayKeepConn:   flag("mayKeepConn"),
		noopAt:        moment("noopAt"),
		hasIdle:       flag("hasIdle"),
		idleFrom:      moment("idleFrom"),
		idleTime:      time.Minute,
	}
	if s.unpolled || s.polled {
		s.hasWaiters = flag("hasWaiters")
		s.reopen = flag("reopen")
		s.urgency = rapid.SampledFrom([]urgency{notUrgent, whenLeased, urgent}).Draw(t, "urgency")
	}
	return s
}

// TestWatcherStepProperties checks the rules that hold in any state.
func TestWatcherStepProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := drawWatcherState(t)
		step := s.next(planTime)
		needsLease := step.kind >= stepFollow
		hasWork := s.unpolled || s.polled || s.reported
		switch {
		case needsLease != (s.lease != noLease):
			t.Errorf("step %d with lease %d", step.kind, s.lease)
		case s.stopping && step.kind != stepRelease && step.kind != stepFinish:
			t.Errorf("step %d after stop", step.kind)
		case !step.kind.waits():
		case passed(step.until, planTime):
			t.Errorf("a wait until %v, which has passed", step.until)
		case s.hasWaiters && step.kind != stepBackOff:
			t.Errorf("step %d while clients wait", step.kind)
		case needsLease && !s.mayKeepConn:
			t.Errorf("step %d on a connection that others need", step.kind)
		case needsLease && hasWork && !step.until.Equal(s.restUntil):
			t.Errorf("a wait until %v with work to do", step.until)
		case !step.until.IsZero() && s.next(step.until.Add(-time.Nanosecond)).kind != step.kind:
			t.Errorf("step %d outlasts its reason", step.kind)
		}
	})
}
