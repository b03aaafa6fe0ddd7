package upstream

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// A connWait is one wait of a watcher on its connection: in IDLE (RFC 9051 §6.3.13), or until the next
// NOOP. It has no goroutine.
type connWait struct {
	watcher  *mailboxWatcher
	lease    *pool.Lease
	until    context.Context // of the watcher's pause
	regular  bool            // a NOOP follows if the pause lasts to its end
	answered func()          // see connpool.Session.ExpectAnswer
	next     func(error)

	// For IDLE.
	begun    time.Time
	reported bool // the server has reported a change
	sentNoop atomic.Bool
	probed   atomic.Bool // by a NOOP, and not after a write that IDLE had no time to report
}

// noopDue reports whether it is time for a regular NOOP.
func (cw *connWait) noopDue() bool {
	return cw.regular && errors.Is(cw.until.Err(), context.DeadlineExceeded)
}

// afterPause ends a wait without IDLE.
func (cw *connWait) afterPause() {
	var err error
	if cw.noopDue() {
		err = cw.lease.Do(cw.watcher.ctx, &conn.Noop{})
	}
	cw.end(err)
}

func (cw *connWait) startIdle() {
	w := cw.watcher
	cw.begun = time.Now()
	cw.lease.Updates = cw.onUpdate
	w.box.account.StartIdle(w.ctx, cw.until, cw.lease, cw.wantsNoop, cw.afterIdle)
}

// onUpdate learns from the first change whether IDLE works.
func (cw *connWait) onUpdate(u conn.Update) {
	w := cw.watcher
	inIdle := cw.until.Err() == nil
	if !w.noteUpdate(u) || cw.reported {
		return
	}
	cw.reported = true
	switch {
	case inIdle && time.Since(cw.begun) > idleStart+2*cw.lease.RoundTrip():
		w.pacer.silent = false
		w.pacer.record.works.Store(true)
	case cw.probed.Load():
		w.noteMissed(&w.pacer)
	}
}

// wantsNoop reports whether NOOP must follow DONE.
func (cw *connWait) wantsNoop() bool {
	noop := cw.watcher.beginPolls() || cw.noopDue()
	cw.sentNoop.Store(noop)
	cw.probed.Store(noop && !cw.watcher.hasNews())
	return noop
}

func (cw *connWait) afterIdle(err error) {
	w := cw.watcher
	p := &w.pacer
	cw.lease.Updates = w.onUpdate
	if _, refused := errors.AsType[*conn.StatusError](err); refused {
		p.refusals++
		p.retryAt = time.Now().Add(backoff.Delay(w.o.Current().BackoffMin, w.o.Current().IdleTime, p.refusals))
		cw.end(nil)
		return
	}
	if err != nil {
		cw.end(err)
		return
	}
	p.refusals = 0
	if cw.until.Err() == nil { // the server has ended IDLE by itself
		_ = pause.Sleep(cw.until, w.o.Current().PollMin)
	}
	cw.endPause()
	if cw.sentNoop.Load() && !w.hasNews() && w.finishPolls(w.syncer.at(), nil) {
		w.linger()
	}
	cw.next(nil)
}

func (cw *connWait) end(err error) {
	cw.endPause()
	cw.next(err)
}

func (cw *connWait) endPause() {
	w := cw.watcher
	if cw.noopDue() {
		w.pacer.interval = min(w.pacer.interval+w.pacer.interval/2, w.o.Current().PollMax)
	}
	cw.answered()
	w.endPause()
}
