package upstream

import (
	"cmp"
	"math/rand/v2"
	"sync/atomic"
	"time"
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

// A pacer has the times of a watcher's regular work.
type pacer struct {
	record    *idleRecord
	isDovecot bool // the server of its latest connection

	refusals int       // of IDLE, in a row
	retryAt  time.Time // of IDLE, after a refusal
	idleFrom time.Time // see delayIdle
	silent   bool      // IDLE has not reported the last change

	interval   time.Duration // between regular NOOPs; grows while nothing happens
	jitter     float64       // the part of the interval that is added to it
	resyncedAt time.Time
	restUntil  time.Time // see watcherState.restUntil
	compared   time.Time // the start of the last full comparison
}

// maxRest limits the pause after a resync or a poll. One that has taken longer has more likely met an outage
// than caused much work.
const maxRest = 2 * time.Second

// resynced follows a resync.
func (p *pacer) resynced(began, now time.Time) {
	const maxJitter = 1.0 / 8
	p.resyncedAt = now
	p.restUntil = now.Add(min(now.Sub(began), maxRest))
	p.jitter = rand.Float64() * maxJitter
}

// slowDown follows a regular NOOP.
func (p *pacer) slowDown(longest time.Duration) { p.interval = min(p.interval+p.interval/2, longest) }

func (p *pacer) delayIdle(d time.Duration) { p.idleFrom = time.Now().Add(d) }

// noopAt returns the time of the next regular NOOP, which is zero if the watcher relies on IDLE.
func (p *pacer) noopAt(idles bool) time.Time {
	d := p.interval
	switch {
	case !idles || p.silent:
	case p.isDovecot || p.record.works.Load():
		return time.Time{}
	case p.record.missed.Load() == 0:
		d = max(d, time.Duration(p.record.watchers.Load())*probeSpacing)
	}
	return p.resyncedAt.Add(d + time.Duration(float64(d)*p.jitter))
}

// observePacer adds the times of regular work to s, which has the watcher's lease.
func (w *mailboxWatcher) observePacer(s *watcherState, now time.Time) {
	p := &w.pacer
	o := w.group.o.Current()
	s.restUntil = p.restUntil
	if s.lease == noLease {
		s.compareAt = p.compared.Add(w.polledCompareInterval())
		return
	}
	idles := w.group.idles && !now.Before(p.retryAt)
	w.inIdle.Store(idles && !p.silent)
	s.hasIdle = w.group.idles
	s.idleFrom = latestTime(p.idleFrom, p.retryAt)
	s.idleTime = o.IdleTime
	if s.lease == leaseResynced {
		s.noopAt = p.noopAt(idles)
	}
	switch {
	case o.CompareInterval == 0:
	case p.isDovecot && idles:
		s.compareAt = p.compared.Add(max(o.CompareInterval, o.IdleTime)) // when IDLE is renewed anyway
	default:
		s.compareAt = p.compared.Add(o.CompareInterval)
	}
}

// noteMissed records that IDLE has not reported a change.
func (w *mailboxWatcher) noteMissed() {
	p := &w.pacer
	if p.isDovecot {
		return
	}
	p.silent = true
	if p.record.missed.Add(1) == silentAfter && !p.record.works.Load() {
		w.log().Warn().Msg("backend accepts IDLE but has reported no change in it: mailboxes are polled")
	}
}

// compareTimePerMessage sets the time between comparisons of a polled mailbox without mod-sequences,
// whose flags STATUS does not show. With the default options, a mailbox of up to 1,000 messages is
// compared every PollMax, and one of 10,000 or more every CompareInterval.
const compareTimePerMessage = 30 * time.Millisecond

// polledCompareInterval returns the time between comparisons of a mailbox without a connection.
func (w *mailboxWatcher) polledCompareInterval() time.Duration {
	o := w.group.o.Current()
	interval := cmp.Or(o.CompareInterval, o.PollMax)
	if status := w.box.status.Load(); status != nil && status.HighestModSeq == 0 {
		return min(interval, max(o.PollMax, time.Duration(status.Messages)*compareTimePerMessage))
	}
	return interval
}
