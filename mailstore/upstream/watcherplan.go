package upstream

import "time"

// A watcherState has all that a mailboxWatcher's next step depends on. Zero times mean "never" for
// deadlines, and "at once" for times before which something must not happen.
type watcherState struct {
	stopping bool

	// Reasons for a resync.
	callers   bool      // clients wait for one
	unpolled  bool      // there are requests for which no NOOP has been sent yet
	polled    bool      // a NOOP has been answered, and its results are not published yet
	urgency   urgency   // of the requests
	reported  bool      // the server has reported a change
	reopen    bool      // the mailbox may have been deleted or replaced
	compareAt time.Time // deadline of the next comparison of the whole mailbox

	// restUntil delays resyncs for which no client waits. So constant changes keep the server busy for at
	// most half of the time.
	restUntil time.Time

	lease leaseState

	// Without a lease.
	requested  bool      // the pool has the current request for a connection to wait on
	degraded   bool      // the pool will not grant it soon
	backlogged bool      // the connection that commands use now has, or may have, reports of changes
	retryAt    time.Time // the end of the back-off after a failure
	hurryAt    time.Time // its end if a client waits

	// With a lease.
	keeps    bool          // the watcher may wait on the connection
	noopAt   time.Time     // deadline of the next regular NOOP
	hasIdle  bool          // the server has IDLE
	idleFrom time.Time     // IDLE begins no earlier
	idleTime time.Duration // the longest IDLE
}

// An urgency says when a watcher must resync.
type urgency uint8

const (
	notUrgent  urgency = iota
	whenLeased         // when it has a connection again
	urgent             // now, on any connection
)

// A leaseState says how far a watcher has got with its connection.
type leaseState uint8

const (
	noLease        leaseState = iota
	leaseNew                  // the connection may have another mailbox selected, or none
	leaseFollowing            // it reports the mailbox's changes
	leaseResynced             // and a resync on it has succeeded
)

// A watcherStep is one step of a mailboxWatcher.
type watcherStep struct {
	kind  stepKind
	until time.Time // the deadline of a wait
}

type stepKind uint8

const (
	stepFinish     stepKind = iota
	stepRequest             // ask the pool for a connection to wait on
	stepAwaitLease          // wait for this connection
	stepBorrow              // get any connection for one resync
	stepBackOff             // wait without a request
	stepFollow              // make the connection report the mailbox's changes
	stepNoop
	stepResync
	stepCompare // a resync of the whole mailbox
	stepIdle
	stepPause // wait without IDLE
	stepRelease
)

// waits reports whether a change of the state ends the step.
func (k stepKind) waits() bool {
	return k == stepAwaitLease || k == stepBackOff || k == stepIdle || k == stepPause
}

// next returns the watcher's next step. It has no effects, and keeps nothing of earlier steps.
func (s *watcherState) next(now time.Time) watcherStep {
	if s.lease == noLease {
		return s.nextWithoutLease(now)
	}
	// Each lease gets one resync, and so does each NOOP. Otherwise constant preemptions could starve them.
	owesResync := s.lease != leaseResynced || s.polled
	due := owesResync || s.reported || s.needsComparison(now) || s.needsNoop(now)
	mayRest := s.lease == leaseResynced && s.keeps && !s.callers
	switch {
	case s.stopping, !s.keeps && !owesResync:
		return watcherStep{kind: stepRelease}
	case s.lease == leaseNew:
		return watcherStep{kind: stepFollow}
	case !due:
		return s.wait(now)
	case mayRest && now.Before(s.restUntil):
		return watcherStep{kind: stepPause, until: s.restUntil}
	case s.needsComparison(now):
		return watcherStep{kind: stepCompare}
	case s.needsNoop(now):
		return watcherStep{kind: stepNoop}
	}
	return watcherStep{kind: stepResync}
}

func (s *watcherState) needsComparison(now time.Time) bool {
	return s.reopen || passed(s.compareAt, now)
}

// needsNoop reports whether the server must be asked for changes that it has not reported. A comparison
// would find them too.
func (s *watcherState) needsNoop(now time.Time) bool {
	return (s.unpolled || passed(s.noopAt, now)) && !s.polled && !s.stopping && !s.needsComparison(now)
}

// wait is next for a watcher that has a connection, and nothing to do.
func (s *watcherState) wait(now time.Time) watcherStep {
	until := earliest(s.noopAt, s.compareAt)
	switch {
	case !s.hasIdle:
		return watcherStep{kind: stepPause, until: until}
	case now.Before(s.idleFrom):
		return watcherStep{kind: stepPause, until: earliest(until, s.idleFrom)}
	}
	return watcherStep{kind: stepIdle, until: earliest(until, now.Add(s.idleTime))}
}

func (s *watcherState) nextWithoutLease(now time.Time) watcherStep {
	retryAt := s.retryAt
	if s.callers {
		retryAt = s.hurryAt
	}
	switch {
	case s.stopping:
		return watcherStep{kind: stepFinish}
	case !s.requested && now.Before(retryAt):
		return watcherStep{kind: stepBackOff, until: retryAt}
	case !s.requested:
		return watcherStep{kind: stepRequest}
	}

	var borrowAt time.Time
	switch {
	case s.callers:
		borrowAt = now
	case s.reported, s.urgency == urgent, s.degraded && (s.urgency == whenLeased || s.backlogged):
		borrowAt = latestTime(now, s.restUntil)
	case s.degraded && !s.compareAt.IsZero():
		borrowAt = latestTime(s.compareAt, s.restUntil)
	}
	if passed(borrowAt, now) {
		return watcherStep{kind: stepBorrow}
	}
	return watcherStep{kind: stepAwaitLease, until: borrowAt}
}

// passed reports whether a deadline has come.
func passed(deadline, now time.Time) bool { return !deadline.IsZero() && !now.Before(deadline) }

// earliest returns the earlier of two deadlines.
func earliest(x, y time.Time) time.Time {
	if x.IsZero() || !y.IsZero() && y.Before(x) {
		return y
	}
	return x
}

func latestTime(x, y time.Time) time.Time {
	if x.After(y) {
		return x
	}
	return y
}
