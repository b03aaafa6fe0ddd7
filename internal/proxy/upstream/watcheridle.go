package upstream

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// An idleCommand is one IDLE of a watcher (RFC 9051 §6.3.13). It has no goroutine.
type idleCommand struct {
	watcher  *mailboxWatcher
	until    context.Context
	noopAt   time.Time // see watcherState.noopAt
	begun    time.Time
	answered func() // see connpool.Session.ExpectAnswer

	reported bool        // the server has reported a change
	probed   atomic.Bool // a NOOP has followed, and not after a write that IDLE had no time to report
}

// startIdle begins an IDLE that ends with until. Then run continues.
func (w *mailboxWatcher) startIdle(until context.Context, noopAt time.Time) {
	l := w.connection.lease
	idle := &idleCommand{watcher: w, until: until, noopAt: noopAt, begun: time.Now()}
	idle.answered = w.box.session.ExpectAnswer(l, until)
	l.Updates = idle.onUpdate
	w.box.session.StartIdle(w.ctx, until, l, idle.wantsNoop, idle.ended)
}

// onUpdate learns from the first change whether IDLE works.
func (idle *idleCommand) onUpdate(u imapclient.Update) {
	w := idle.watcher
	inIdle := idle.until.Err() == nil
	if !w.noteUpdate(u) || idle.reported {
		return
	}
	idle.reported = true
	switch {
	case inIdle && time.Since(idle.begun) > idleStart+2*w.connection.lease.RoundTrip():
		w.pacer.silent = false
		w.pacer.record.works.Store(true)
	case idle.probed.Load():
		w.noteMissed()
	}
}

// wantsNoop reports whether the watcher's next step is a NOOP, which can then follow DONE in the same
// write.
func (idle *idleCommand) wantsNoop() bool {
	w := idle.watcher
	state := watcherState{stopping: w.stopping.Err() != nil, noopAt: idle.noopAt}
	w.mu.Lock()
	w.observeRequests(&state)
	w.mu.Unlock()
	if !state.needsNoop(time.Now()) {
		return false
	}
	idle.probed.Store(state.urgency == notUrgent && !state.reported)
	w.markPolled()
	return true
}

// ended takes the result of IDLE, and continues the watcher.
func (idle *idleCommand) ended(err error) {
	w := idle.watcher
	p := &w.pacer
	o := w.group.o.Current()
	idle.answered()
	w.connection.lease.Updates = w.onUpdate
	if passed(idle.noopAt, time.Now()) {
		p.slowDown(o.PollMax)
	}
	_, refused := errors.AsType[*imapclient.StatusError](err)
	switch {
	case refused:
		p.refusals++
		p.retryAt = time.Now().Add(backoff.Delay(o.BackoffMin, o.IdleTime, p.refusals))
	case err != nil:
		w.release(err)
	case idle.until.Err() == nil: // the server has ended IDLE by itself
		p.refusals = 0
		p.delayIdle(o.PollMin)
	default:
		p.refusals = 0
	}
	w.run()
}
