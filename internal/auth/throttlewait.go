package auth

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/starling-mail/starling/internal/auth/sharedlogins"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/admission"
)

// This file decides when the password of an attempt may be checked; throttle.go has the terms.
//
//  1. Each subject of the attempt (its user, its address, and both together) allows a turn. The turn
//     follows from the subject's excess: its wrong passwords minus its allowance. A negative excess is
//     the allowance that is left. Other passwords that are being checked count as wrong.
//  2. The attempt waits for the latest of these turns, or is refused at its deadline.
//  3. In a cluster, an attempt with a positive excess also needs a lease from one node, the
//     coordinator. Otherwise each node would allow a guess of its own.

const (
	// maxWaiting is the largest number of attempts that the failures of one subject delay. Further
	// ones are refused immediately.
	maxWaiting = 100
	// leaseRetry is the pause after another node had the lease. That node releases it early if its
	// password is right.
	leaseRetry = 50 * time.Millisecond
	// leaseGrace is how long after its deadline an attempt waits for the holder of the lease, which
	// may be another connection of the same mail program. A failure there ends the wait earlier.
	leaseGrace = 10 * time.Second
	// maxJitter bounds a random addition to delays in a cluster. Without it, the node that has seen
	// a failure first would always get the next turn, and users at other nodes none.
	maxJitter = 250 * time.Millisecond
)

// errStalled is not ErrThrottled, since no password was wrong: a store, source or backend is slow.
var errStalled = errors.New("earlier logins of this user or from this address have not ended")

// An activity has the attempts of one subject that run or wait.
type activity struct {
	running   map[uint64]int // number of attempts in progress, by their guess
	lastStart time.Time      // of the latest new guess in running

	waiting int           // attempts that wait for this subject
	delayed int           // those among them that wait because of failures
	wake    chan struct{} // lets one waiting attempt check again

	// extra is the number of attempts that may run at an address beyond its allowance. It grows by one
	// when a user logs in there for the first time while others wait. So each such login makes room
	// for two attempts, as in TCP's slow start, and a webmail server gets as many as it needs.
	extra     int
	lastExtra time.Time
}

// A turn tells when an attempt may start.
type turn struct {
	at      time.Time
	subject subject // the one that causes the wait
	penalty bool    // the cause is wrong passwords, not only attempts in progress
}

// wait waits until the attempt may run. If that takes too long, it returns ErrThrottled or
// errStalled. If ctx ends, it returns the error of ctx. If user is empty, only the wrong passwords
// at the address count.
func (t *throttle) wait(ctx context.Context, user string, remote netip.Addr, password fingerprint) (*attempt, error) {
	guess := binary.LittleEndian.Uint64(password[:]) | 1<<63 // 0 is an empty slot of failures.guesses
	a := &attempt{user: user, from: t.prefix(remote), guess: guess}
	if t.o.Disabled {
		return a, nil
	}
	w := &waiter{throttle: t, attempt: a, nodes: t.o.Logins.Nodes(), deadline: time.Now().Add(t.o.Max)}
	if w.nodes > 1 {
		w.jitter = rand.N(min(maxJitter, t.o.Base))
		w.deadline = w.deadline.Add(w.jitter)
	}
	for {
		if err := w.awaitLocalTurn(ctx); err != nil {
			return nil, err
		}
		if a.lease == nil {
			return a, nil
		}
		admission.Release(ctx)
		granted := t.o.Logins.Acquire(ctx, *a.lease)
		if granted {
			return a, nil
		}
		a.lease = nil // not granted, so undecided must not release it

		// The attempt counts as in progress during the pause, so this node's other attempts do not
		// ask the coordinator too.
		err := pause.Sleep(ctx, leaseRetry)
		t.undecided(a)
		if err != nil {
			return nil, err
		}
		if time.Now().After(w.deadline.Add(leaseGrace)) {
			return nil, ErrThrottled
		}
	}
}

// A waiter is the state of one call of throttle.wait.
type waiter struct {
	*throttle
	attempt  *attempt
	nodes    int // of the cluster
	jitter   time.Duration
	deadline time.Time
}

// awaitLocalTurn waits until this node has no objection, and then counts the attempt as in
// progress. It sets attempt.lease if other nodes must agree too. An attempt that repeats a wrong
// password is no guess: it neither counts nor needs a lease.
func (w *waiter) awaitLocalTurn(ctx context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	var awaited subject
	// An ended attempt wakes only one waiter. That one wakes the next when it stops waiting.
	defer func() { w.wakeNext(awaited) }()
	for {
		now := time.Now()
		if f := w.failuresWithGuess(w.attempt, now); f != nil {
			return w.awaitRepetition(ctx, f, now)
		}
		known := w.o.Logins.Known(w.attempt.user, w.attempt.from)
		next := w.nextTurn(known, now)
		if !next.at.After(now) {
			w.start(known, now)
			return nil
		}
		if next.subject != awaited {
			w.wakeNext(awaited)
			awaited = next.subject
		}
		if err := w.awaitTurn(ctx, next, now); err != nil {
			return err
		}
	}
}

// awaitRepetition spaces out the attempts with a password that was wrong lately. They reveal
// nothing, but each costs a hash. The caller holds the lock, which is released meanwhile.
func (w *waiter) awaitRepetition(ctx context.Context, f *failures, now time.Time) error {
	at := later(now, f.repeat)
	if at.After(w.deadline) {
		return ErrThrottled
	}
	w.attempt.repeated = true
	f.repeat = at.Add(w.o.Base)
	w.mu.Unlock()
	defer w.mu.Lock()
	admission.Release(ctx)
	return pause.Sleep(ctx, at.Sub(now))
}

// subjects returns the subjects that can delay an attempt. known means that the user has logged in
// from the attempt's address before.
func (a *attempt) subjects(known bool) []subject {
	var list []subject
	if a.user != "" {
		list = append(list, a.subject(scopeUserAddress))
	}
	if a.user != "" && !known {
		list = append(list, a.subject(scopeUser))
	}
	if a.from.IsValid() && !known {
		list = append(list, a.subject(scopeAddress))
	}
	return list
}

// nextTurn returns the latest of the turns that the attempt's subjects allow.
func (w *waiter) nextTurn(known bool, now time.Time) turn {
	var latest turn
	for _, s := range w.attempt.subjects(known) {
		next := turn{subject: s}
		if f := w.recent(s, now); f != nil {
			next.at = f.next
		}
		excess := w.excess(s, known, now)
		next.at = w.afterRunning(s, excess, next.at)
		next.penalty = excess > 0
		if next.penalty {
			next.at = next.at.Add(w.jitter)
		}
		if next.at.After(latest.at) {
			latest = next
		}
	}
	return latest
}

// excess returns the number of a subject's recent wrong passwords minus its allowance.
func (w *waiter) excess(s subject, known bool, now time.Time) int {
	f := w.recent(s, now)
	if f == nil {
		return -allowance(s.scope, known)
	}
	return f.excess
}

// afterRunning postpones the time at as if the subject's attempts in progress had failed too.
func (w *waiter) afterRunning(s subject, excess int, at time.Time) time.Time {
	if !w.onlyOtherGuessesRun(s) {
		return at
	}
	delay := w.delay(w.excessWithRunning(s, excess))
	return later(at, w.active[s].lastStart.Add(delay))
}

// onlyOtherGuessesRun reports whether the subject has attempts in progress, and none with this
// password. The same password is no further guess.
func (w *waiter) onlyOtherGuessesRun(s subject) bool {
	active := w.active[s]
	return active != nil && len(active.running) > 0 && active.running[w.attempt.guess] == 0
}

// excessWithRunning adds the other passwords that this node is checking to a subject's excess.
func (w *waiter) excessWithRunning(s subject, excess int) int {
	if !w.onlyOtherGuessesRun(s) {
		return excess
	}
	active := w.active[s]
	if excess > 0 {
		return excess + len(active.running)
	}
	// Nodes do not know each other's attempts in progress, so they divide the allowance that is left.
	share := -excess / w.nodes
	return len(active.running) - share - active.extra
}

// awaitTurn waits until the turn, or until it may have moved. It refuses an attempt that has waited
// too long. The caller holds the lock, which is released meanwhile.
func (w *waiter) awaitTurn(ctx context.Context, next turn, now time.Time) error {
	active := w.activity(next.subject)
	defer w.dropIfIdle(next.subject)
	deadline := w.deadline
	if next.penalty {
		*w.lastDelayed.at(w.attempt.subject(scopeUserAddress)) = now
		if !now.Before(deadline) || active.delayed >= maxWaiting {
			return ErrThrottled
		}
		active.delayed++
		defer func() { active.delayed-- }()
	} else {
		// While new users log in at the address, nothing is stalled, so the deadline is extended.
		deadline = later(deadline, active.lastExtra.Add(w.o.Max))
		if !now.Before(deadline) {
			return errStalled
		}
	}
	active.waiting++
	w.mu.Unlock()
	admission.Release(ctx)
	select {
	case <-time.After(min(next.at.Sub(now), deadline.Sub(now))):
	case <-active.wake:
	case <-ctx.Done():
	}
	w.mu.Lock()
	active.waiting--
	return ctx.Err()
}

// start counts the attempt as in progress. In a cluster, it also prepares the lease that the
// attempt needs for its subjects with a delay.
func (w *waiter) start(known bool, now time.Time) {
	a := w.attempt
	a.running = a.subjects(known)
	var terms []sharedlogins.Term
	for _, s := range a.running {
		if term := w.leaseTerm(s, known, now); term > 0 {
			terms = append(terms, sharedlogins.Term{Subject: s.String(), Duration: term})
		}
		active := w.activity(s)
		if active.running[a.guess] == 0 {
			active.lastStart = now
		}
		active.running[a.guess]++
	}
	if w.nodes > 1 && len(terms) > 0 {
		a.lease = &sharedlogins.Lease{ID: rand.Uint64(), Terms: terms}
	}
}

// leaseTerm returns for how long the attempt must exclude those of other nodes, or 0. An attempt
// that was delayed by slow checks needs a lease too: each node has waited only for its own.
func (w *waiter) leaseTerm(s subject, known bool, now time.Time) time.Duration {
	excess := w.excess(s, known, now)
	if excess > 0 {
		return w.delay(excess)
	}
	excess = w.excessWithRunning(s, excess)
	if excess > 0 {
		return w.delay(excess + w.nodes - 1) // as if each other node had one guess beyond its share
	}
	return 0
}

// finish ends the attempt's time in progress.
func (t *throttle) finish(a *attempt) {
	for _, s := range a.running {
		active := t.active[s]
		active.running[a.guess]--
		if active.running[a.guess] == 0 {
			delete(active.running, a.guess)
		}
		t.wakeNext(s)
		t.dropIfIdle(s)
	}
	a.running = nil
}

// widen lets one more attempt run at the address of a successful one, if some wait there and the
// user is new to the address. See activity.extra.
func (t *throttle) widen(a *attempt, user string) {
	active := t.active[a.subject(scopeAddress)]
	othersWait := active != nil && active.waiting > 0
	if othersWait && !t.o.Logins.Known(user, a.from) {
		active.extra++
		active.lastExtra = time.Now()
	}
}

// activity returns the activity of a subject, and adds an empty one if there is none.
func (t *throttle) activity(s subject) *activity {
	if t.active[s] == nil {
		t.active[s] = &activity{running: make(map[uint64]int), wake: make(chan struct{}, 1)}
	}
	return t.active[s]
}

func (t *throttle) dropIfIdle(s subject) {
	active := t.active[s]
	if len(active.running) == 0 && active.waiting == 0 {
		delete(t.active, s)
	}
}

func (t *throttle) wakeNext(s subject) {
	if active := t.active[s]; active != nil {
		pause.Wake(active.wake)
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
