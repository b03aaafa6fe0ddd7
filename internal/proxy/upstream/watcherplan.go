package upstream

import "time"

// A watcherState has all that a mailboxWatcher's next step depends on. It is a snapshot:
// mailboxWatcher.plan builds a new one before each step, so a step changes the watcher, not this value.
// Zero times mean "never" for deadlines, and "at once" for times before which something must not happen.
//
// A request for a resync moves from unpolled to polled with a NOOP, and leaves with the resync. A
// report of the server needs no NOOP.
type watcherState struct {
	// stopping becomes true when the watcher is stopped or its mailbox is gone, and stays true. The
	// only steps left are to release the connection and to finish.
	stopping bool

	// hasWaiters is true while a client is blocked on a request, so it implies unpolled or polled. It
	// becomes false when the last such client gets a result or gives up. Waiters override restUntil.
	hasWaiters bool
	// unpolled is true if a request suspects changes that the server has not reported. It becomes
	// false just before a NOOP, or another command that finds all changes. Requests return to this
	// state if the connection is released before their resync, since the next one may be behind.
	unpolled bool
	// polled is true from that command until the resync that publishes its results. A request whose
	// changes are all in the backlog starts here. While polled is true, no further NOOP is sent, and
	// a preemption waits for the resync.
	polled bool
	// urgency is the highest urgency of the unpolled and polled requests, and notUrgent without any.
	// It decides whether a watcher without a lease borrows a connection.
	urgency urgency
	// reported becomes true when a response of the server shows a change, and false when a resync
	// starts. So a report during a resync causes another one.
	reported bool
	// reopen is true while a request suspects that the mailbox was deleted or replaced. It turns the
	// next resync into a comparison of the whole mailbox.
	reopen bool
	// compareAt is the deadline of the next regular comparison of the whole mailbox, counted from
	// the start of the last one. It is zero if the watcher has a lease and CompareInterval is 0.
	compareAt time.Time

	// restUntil delays resyncs for which no client waits. A resync sets it as far ahead as it took
	// itself, up to maxRest, so that constant changes keep the server busy for about half of the
	// time. A failure to borrow a connection sets it too.
	restUntil time.Time

	// lease advances from noLease to leaseResynced in the order of the constants. Only the release
	// of the connection sets it back.
	lease leaseState

	// The following fields are set only if lease is noLease.

	// requested is true while the pool has the watcher's request for a connection to wait on. It
	// becomes false at a back-off, and when the watcher needs another kind of lease, for example
	// because a client has selected the mailbox.
	requested bool
	// degraded is true while the pool reports an obstacle to that request, such as a connection
	// limit. It implies requested. The watcher then also borrows connections for work that is not urgent.
	degraded bool
	// backlogged is true if a connection that commands use has, or may have, reports of changes that
	// the watcher has not read. The watcher catches up with its next lease, and borrows one for
	// this purpose only if degraded is true.
	backlogged bool
	// retryAt is the earliest time for a new request after a failure. The pause grows with
	// consecutive failures. The request resets it to zero.
	retryAt time.Time
	// waiterRetryAt replaces retryAt while a client is waiting. It is BackoffMin after the failure,
	// never later than retryAt, and zero if retryAt is.
	waiterRetryAt time.Time

	// The following fields are set only with a lease.

	// mayKeepConn is true if the watcher may wait on the connection. It is false if the connection
	// is borrowed, and becomes false when the pool preempts it or the watcher needs another kind of
	// lease. The watcher then finishes the resync that it owes, and releases the connection.
	mayKeepConn bool
	// noopAt is the deadline of the next regular NOOP, counted from the last resync. It is zero
	// before the first resync on this lease, and while the watcher relies on IDLE.
	noopAt time.Time
	// hasIdle is true if the account's watchers use IDLE. Otherwise they pause between NOOPs. A
	// refused IDLE changes only idleFrom.
	hasIdle bool
	// idleFrom is the earliest start of the next IDLE. It moves ahead when the server refuses or
	// ends IDLE, and after a resync that clients are likely to follow with commands.
	idleFrom time.Time
	// idleTime is the option IdleTime, after which IDLE is renewed. Only a reload changes it.
	idleTime time.Duration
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
	mayRest := s.lease == leaseResynced && s.mayKeepConn && !s.hasWaiters
	switch {
	case s.stopping, !s.mayKeepConn && !owesResync:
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
	if s.hasWaiters {
		retryAt = s.waiterRetryAt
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
	case s.hasWaiters:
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
