package scheduler

import (
	"container/list"
	"slices"
	"time"
)

const (
	// probeWait is the time for which logins wait for the outcome of a probe. After an outage many clients
	// return at once, but a backend that hangs must hold up few of them.
	probeWait = time.Second
	// slotTime is the longest time for which a background login has a slot, so that logins that hang do
	// not stop all others.
	slotTime = 5 * time.Second
	// minSlots is the least number of background logins that may be in progress.
	minSlots = 4
)

// BackendLimits are the settings for all users of a backend together.
type BackendLimits struct {
	// LoginInterval is the average time between logins, and LoginBurst the number that need not keep it.
	// A client's login that would wait for longer than LoginWait is refused.
	LoginInterval, LoginWait time.Duration
	LoginBurst               int
	BackoffMin, BackoffMax   time.Duration
	// Backoff returns the pause after a failure, between these two.
	Backoff func(earlierFailures int) time.Duration
}

// A Backend makes the decisions that concern all users of a backend: when a login may begin, whether the
// backend is down or full, and which users must back off. After each change, the caller must call Plan.
// The zero value needs SetLimits.
type Backend struct {
	limits *BackendLimits

	clients, hinted, background list.List // of queued logins, in the order of their arrival
	rateLimited                 bool      // the latest Plan has left logins queued because of LoginInterval
	nextTurn                    time.Time // when the next login would be due without bursts
	// slots are the background logins in progress. Their rate alone does not protect clients: a backend
	// that is slower would build up a queue, with the clients at its end.
	slots []*Login

	failures int       // of attempts to reach the backend, in a row
	failedAt time.Time // of the last one
	retryAt  time.Time // the end of the back-off
	probe    *Login    // finds out whether the backend is back; may be nil

	backoffs map[backoffKey]userBackoff
	capacity capacity
}

// SetLimits sets the limits for later decisions.
func (b *Backend) SetLimits(limits *BackendLimits) { b.limits = limits }

// A Priority says who waits for a login.
type Priority uint8

// The priorities.
const (
	ForNobody    Priority = iota
	ForHint               // its user has news; it shortens a back-off to BackoffMin
	ForClient             // that has another connection
	ForNewClient          // that has none; it shortens a back-off to BackoffMin
)

// inBackground reports whether no client waits. Such logins need slots, and get only half of the burst,
// so that clients never queue behind them.
func (p Priority) inBackground() bool { return p < ForClient }

// A Verdict says whether a login may begin.
type Verdict uint8

// The verdicts.
const (
	Queued Verdict = iota
	Begin
	BackendDown
	TooManyLogins
)

// A Login is one attempt to connect to the backend.
type Login struct {
	Priority Priority
	Verdict  Verdict

	element  *list.Element // nil unless it is queued
	since    time.Time     // of its verdict, or of its arrival in the queue
	failures int           // of the backend at its arrival
	greeted  bool
}

func (b *Backend) queueOf(l *Login) *list.List {
	switch l.Priority {
	case ForNobody:
		return &b.background
	case ForHint:
		return &b.hinted
	}
	return &b.clients
}

// Enqueue adds a login, or gives a queued one another priority. Finish must follow.
func (b *Backend) Enqueue(now time.Time, l *Login, priority Priority) {
	b.limitNextTurn(now)
	b.dequeue(l)
	l.Priority = priority
	l.since = now
	l.failures = b.failures
	ahead := time.Duration(b.clients.Len()) * b.limits.LoginInterval
	wait := latest(now, b.nextTurn).Sub(now) + ahead - b.burst(l)
	if !priority.inBackground() && wait > b.limits.LoginWait {
		l.Verdict = TooManyLogins
		return
	}
	l.element = b.queueOf(l).PushBack(l)
}

func (b *Backend) dequeue(l *Login) {
	if l.element != nil {
		b.queueOf(l).Remove(l.element)
		l.element = nil
	}
}

// Plan returns the queued logins that get their verdicts now, and when it must be called again. That time
// is zero if it need not.
func (b *Backend) Plan(now time.Time) (decided []*Login, deadline time.Time) {
	b.slots = slices.DeleteFunc(b.slots, func(l *Login) bool { return now.Sub(l.since) >= slotTime })
	b.limitNextTurn(now)
	b.rateLimited = false
	for _, queue := range []*list.List{&b.clients, &b.hinted, &b.background} {
		for queue.Len() > 0 {
			l := queue.Front().Value.(*Login)
			verdict, notBefore := b.judge(now, l)
			if verdict == Queued {
				b.rateLimited = now.Before(b.turnOf(l))
				return decided, notBefore
			}
			b.decide(now, l, verdict)
			decided = append(decided, l)
		}
	}
	return decided, time.Time{}
}

// judge returns the verdict on the first login of a queue, or Queued and the end of its wait.
func (b *Backend) judge(now time.Time, l *Login) (Verdict, time.Time) {
	allowedAt, worthWaiting := b.afterOutage(now, l)
	if now.Before(allowedAt) && worthWaiting {
		return Queued, allowedAt
	}
	if now.Before(allowedAt) {
		return BackendDown, time.Time{}
	}
	turn := b.turnOf(l)
	if l.Priority.inBackground() && len(b.slots) >= max(b.limits.LoginBurst/4, minSlots) {
		turn = latest(turn, b.slots[0].since.Add(slotTime))
	}
	if now.Before(turn) {
		return Queued, turn
	}
	return Begin, time.Time{}
}

// afterOutage returns the time before which an outage keeps l from beginning, and whether l waits for it.
func (b *Backend) afterOutage(now time.Time, l *Login) (allowedAt time.Time, worthWaiting bool) {
	p := b.probe
	switch {
	case b.failures == 0, p != nil && p.greeted: // a login can take seconds
		return now, false
	case p != nil && now.Before(p.since.Add(probeWait)):
		return p.since.Add(probeWait), true
	case p != nil:
		return now.Add(probeWait), false
	case l.Priority == ForNobody, l.Priority == ForClient:
		return b.retryAt, false
	}
	// The back-off may last long after the backend is back.
	allowedAt = b.failedAt.Add(b.limits.BackoffMin)
	if b.retryAt.Before(allowedAt) {
		allowedAt = b.retryAt
	}
	return allowedAt, l.failures == b.failures && allowedAt.Sub(l.since) <= Slow
}

// limitNextTurn keeps the logins under earlier, stricter limits from counting for more than one burst.
func (b *Backend) limitNextTurn(now time.Time) {
	afterBurst := now.Add(time.Duration(max(b.limits.LoginBurst, 1)) * b.limits.LoginInterval)
	if b.nextTurn.After(afterBurst) {
		b.nextTurn = afterBurst
	}
}

// turnOf returns the time from which LoginInterval allows l.
func (b *Backend) turnOf(l *Login) time.Time { return b.nextTurn.Add(-b.burst(l)) }

// RateLimited returns the number of queued logins, or 0 unless LoginInterval holds them up.
func (b *Backend) RateLimited() int {
	if !b.rateLimited {
		return 0
	}
	return b.clients.Len() + b.hinted.Len() + b.background.Len()
}

// burst returns the time by which l may precede its turn.
func (b *Backend) burst(l *Login) time.Duration {
	logins := max(b.limits.LoginBurst, 1) - 1
	if l.Priority.inBackground() {
		logins = b.limits.LoginBurst / 2
	}
	return time.Duration(logins) * b.limits.LoginInterval
}

func (b *Backend) decide(now time.Time, l *Login, verdict Verdict) {
	b.dequeue(l)
	l.Verdict = verdict
	l.since = now
	if verdict != Begin {
		return
	}
	b.nextTurn = latest(b.nextTurn, now).Add(b.limits.LoginInterval)
	if l.Priority.inBackground() {
		b.slots = append(b.slots, l)
	}
	if b.failures > 0 && b.probe == nil {
		b.probe = l
	}
}

// Greeted says that the backend has sent its greeting to l.
func (b *Backend) Greeted(l *Login) { l.greeted = true }

// An Outcome says whether a login has reached the backend.
type Outcome uint8

// The outcomes.
const (
	Inconclusive Outcome = iota
	Reached
	NotReached
)

// Finish ends a login, queued or not. It reports whether the backend has just gone down or come back.
func (b *Backend) Finish(now time.Time, l *Login, outcome Outcome) (turned bool) {
	b.dequeue(l)
	b.slots = slices.DeleteFunc(b.slots, func(other *Login) bool { return other == l })
	wasProbe := b.probe == l
	if wasProbe {
		b.probe = nil
	}
	wasDown := b.Down()
	switch {
	case outcome == Reached:
		b.failures = 0
	case outcome == NotReached && (wasProbe || !wasDown): // else many users would mean the longest back-off
		b.failedAt = now
		b.retryAt = now.Add(b.limits.Backoff(b.failures))
		b.failures++
	}
	return b.Down() != wasDown
}

// Down reports whether the last attempt to reach the backend has failed.
func (b *Backend) Down() bool { return b.failures > 0 }
