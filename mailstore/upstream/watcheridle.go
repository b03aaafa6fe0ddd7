package upstream

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// Some servers accept IDLE, but report nothing in it, or nothing for some mailboxes. Silence alone
// does not show this. So a watcher interrupts IDLE for regular NOOPs
//
//   - until the server has reported a change in IDLE to any watcher of this node;
//   - after it has found a change that IDLE had not reported, until IDLE reports one.
//
// Dovecot is exempt. It checks a mailbox in IDLE by itself, and each interruption ends the connection's
// hibernation.

const (
	// probeSpacing is the average time between the NOOPs of all watchers of a server on which nothing
	// has changed yet.
	probeSpacing = 20 * time.Millisecond
	// idleStart is the time in which responses may still belong to the start of IDLE, beyond the round
	// trips. Even silent servers send these.
	idleStart = 50 * time.Millisecond
	// silentAfter is the number of unreported changes after which a server is logged as silent.
	// Dovecot reports changes after half a second, so a NOOP is sometimes faster.
	silentAfter = 5
)

// An idleRecord is the experience of all watchers with the IDLE of one server.
type idleRecord struct {
	works    atomic.Bool  // IDLE has reported a change
	missed   atomic.Int64 // changes that it has not reported
	watchers atomic.Int64 // that have a connection
}

// A pacer holds the state that decides how a watcher waits for changes while it has a connection.
type pacer struct {
	record    *idleRecord
	idles     bool          // the watcher uses IDLE
	isDovecot bool          // the server of its latest connection
	refusals  int           // of IDLE, in a row
	retryAt   time.Time     // of IDLE, after a refusal
	silent    bool          // IDLE has not reported the last change
	interval  time.Duration // until the next regular NOOP; grows while nothing happens
	compared  time.Time     // the start of the last full comparison
}

// noteMissed records that IDLE has not reported a change.
func (w *mailboxWatcher) noteMissed(p *pacer) {
	if p.isDovecot {
		return
	}
	p.silent = true
	if p.record.missed.Add(1) == silentAfter && !p.record.works.Load() {
		w.log().Warn().Msg("backend accepts IDLE but has reported no change in it: mailboxes are polled")
	}
}

// untilNoop returns the time until the next regular NOOP, or false if the watcher relies on IDLE.
func (p *pacer) untilNoop() (time.Duration, bool) {
	d := p.interval
	switch {
	case !p.idles || p.silent:
	case p.isDovecot || p.record.works.Load():
		return 0, false
	case p.record.missed.Load() == 0:
		d = max(d, time.Duration(p.record.watchers.Load())*probeSpacing)
	}
	return d + rand.N(d/8+1), true
}

// nextWait returns the longest time of the next wait, and whether a regular NOOP follows it.
func (w *mailboxWatcher) nextWait() (d time.Duration, regular bool) {
	p := &w.pacer
	p.idles = w.group.idles && !time.Now().Before(p.retryAt)
	w.inIdle.Store(p.idles && !p.silent)
	d, regular = p.untilNoop()
	if w.group.idles && !p.idles {
		d = min(d, time.Until(p.retryAt))
	}
	if p.idles && (!regular || d > w.o.Current().IdleTime) {
		d = w.o.Current().IdleTime
	}
	if interval := w.connectedCompareInterval(); interval > 0 {
		d = min(d, time.Until(p.compared.Add(interval)))
	}
	return d, regular
}

// connectedCompareInterval returns the time between comparisons of a mailbox that has a connection, or 0
// if there are none.
func (w *mailboxWatcher) connectedCompareInterval() time.Duration {
	if w.o.Current().CompareInterval > 0 && w.pacer.isDovecot && w.pacer.idles {
		return max(w.o.Current().CompareInterval, w.o.Current().IdleTime) // when IDLE is renewed anyway
	}
	return w.o.Current().CompareInterval
}

// awaitChanges returns at once. It calls next on another goroutine when there is something to do, or after
// a regular NOOP.
func (w *mailboxWatcher) awaitChanges(l *pool.Lease, next func(error)) {
	d, regular := w.nextWait()
	until := w.beginPause(d, noNews)
	if until == nil {
		go next(nil)
		return
	}
	wait := &connWait{watcher: w, lease: l, until: until, regular: regular, next: next}
	wait.answered = w.box.account.ExpectAnswer(l, until)
	if w.pacer.idles {
		wait.startIdle()
	} else {
		context.AfterFunc(until, wait.afterPause)
	}
}

// linger follows a poll. Clients often send further commands at once, and each IDLE costs a round trip.
func (w *mailboxWatcher) linger() { w.rest(scheduler.Settle, noNews) }
