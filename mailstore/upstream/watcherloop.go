package upstream

import (
	"errors"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// A goneError means that the mailbox was deleted or replaced.
type goneError struct {
	error
	kind mailbox.EventKind // of the event to publish
}

// A turn is the watcher's use of one connection.
type turn struct {
	lease    *pool.Lease
	began    time.Time
	caughtUp bool // the first resync has succeeded
}

// run watches the mailbox until stop is called, or until the mailbox is deleted or replaced. It returns
// earlier when the watcher waits on a connection, which needs no goroutine. Then afterWait continues.
func (w *mailboxWatcher) run() {
	for w.stopping.Err() == nil {
		l, err := w.acquire()
		if err != nil {
			w.lacksConnection(err)
			continue
		}
		t := &turn{lease: l, began: time.Now()}
		err = w.beginTurn(t)
		if err == nil && l.Preempted() != nil { // a watcher's lease
			w.watch(t)
			return
		}
		w.endTurn(t, err)
	}
	w.finish()
}

// beginTurn resyncs on a connection that the watcher has just got.
func (w *mailboxWatcher) beginTurn(t *turn) error {
	t.lease.Updates = w.onUpdate
	w.pacer.isDovecot = t.lease.IsDovecot()
	if err := w.resume(t.lease.Conn); err != nil {
		return err
	}
	if err := w.catchUp(t.lease.Conn); err != nil {
		return err
	}
	t.caughtUp = true
	w.recovered()
	w.announce()
	return nil
}

// watch starts to wait for changes. That goes on until an error, until stop is called, or until the lease
// is preempted. Then run continues.
func (w *mailboxWatcher) watch(t *turn) {
	w.box.account.OnPreemption(t.lease, w.wakeUp)
	w.pacer.record.watchers.Add(1)
	var next func(error)
	next = func(err error) {
		again, err := w.afterWait(t.lease, err)
		if again {
			w.awaitChanges(t.lease, next)
			return
		}
		w.pacer.record.watchers.Add(-1)
		w.endTurn(t, err)
		w.run()
	}
	w.awaitChanges(t.lease, next)
}

// afterWait does the work that has ended a wait on l with the result err, and reports whether the watcher
// keeps l.
func (w *mailboxWatcher) afterWait(l *pool.Lease, err error) (again bool, _ error) {
	if callers, news := w.demands(); err == nil && news != noNews && !callers && !preempted(l) {
		w.rest(time.Until(w.restUntil), urgent)
	}
	if err != nil || w.stopping.Err() != nil || preempted(l) || w.request() != w.requested {
		return false, err
	}
	err = w.catchUp(l.Conn)
	return err == nil, err
}

// endTurn releases the connection. After an error it backs off, or ends the watcher if its mailbox is gone.
func (w *mailboxWatcher) endTurn(t *turn, err error) {
	err = w.release(t, err)
	gone, isGone := errors.AsType[*goneError](err)
	switch {
	case err == nil || w.stopping.Err() != nil:
	case isGone:
		w.logSeldom(zerolog.InfoLevel, gone.error, "mailbox is gone")
		if !w.box.isPublisher.Load() {
			w.box.endIsKnown.Store(true)
		}
		w.host.gone(w.box, gone.kind)
		w.end()
	default:
		w.backOff(err)
	}
}

// lacksConnection follows a request for a connection that has failed. The pool tries again by itself.
func (w *mailboxWatcher) lacksConnection(err error) {
	if w.stopping.Err() != nil {
		return
	}
	w.failCallers(Fault("look at mailbox", err, false))
	if !w.box.account.Credential.Valid() {
		<-w.stopping.Done() // the end of the session stops its watchers
		return
	}
	if w.ticket == nil { // the user is throttled
		w.backOff(err)
		return
	}
	w.restUntil = time.Now().Add(w.noteFailure(err))
}

// backOff pauses after a failure. A caller shortens the pause to BackoffMin.
func (w *mailboxWatcher) backOff(err error) {
	w.cancelTicket() // nobody would use its connection
	delay := w.noteFailure(err)
	_ = pause.Sleep(w.stopping, w.o.Current().BackoffMin)
	w.rest(delay-w.o.Current().BackoffMin, urgent)
	w.remind(nil)
}

// noteFailure returns the pause before the next attempt, which grows with each failure.
func (w *mailboxWatcher) noteFailure(err error) time.Duration {
	if !w.failing.Swap(true) {
		w.logSeldom(zerolog.WarnLevel, err, "mailbox cannot be followed")
	}
	w.host.failingChanged(w.box)
	w.failures++
	return w.o.Current().Backoff(w.failures - 1)
}

// recovered follows a successful resync.
func (w *mailboxWatcher) recovered() {
	if w.failing.Swap(false) {
		w.logSeldom(zerolog.InfoLevel, nil, "mailbox is followed again")
		w.host.failingChanged(w.box)
	}
}

// release releases the connection of a turn that has ended with err. It returns nil if err is no failure
// of the mailbox.
func (w *mailboxWatcher) release(t *turn, err error) error {
	l := t.lease
	defer l.Release()
	if err == nil || time.Since(t.began) >= w.o.Current().BackoffMax {
		w.failures = 0
	}
	switch {
	case err == nil:
		w.follow(l.Conn)
		return nil
	case w.stopping.Err() != nil:
		return err
	case !t.caughtUp && l.Stale(w.stopping), errors.Is(err, conn.ErrClosed) && preempted(l):
		return nil // the pool has another connection, or needs the room of this one
	}
	if kind := w.verdict(l.Conn, err); kind != 0 {
		return &goneError{err, kind}
	}
	if !t.caughtUp {
		w.failCallers(Fault("look at mailbox", err, false))
	}
	return err
}

// preempted reports whether the pool needs a watcher's connection.
func preempted(l *pool.Lease) bool {
	select {
	case <-l.Preempted():
		return true
	default:
		return false
	}
}

// resume makes c report the mailbox's changes. If the syncer has missed no response of c, that needs
// no command.
func (w *mailboxWatcher) resume(c *conn.Conn) error {
	if w.replayBacklog(c) || w.upToDateOn(c) {
		c.Follow = nil
		return nil
	}
	job := w.takeJob() // begin checks all messages
	w.beginPolls()
	began := time.Now()
	change, err := w.syncer.begin(w.ctx, c)
	w.pacer.compared = began
	return w.finishResync(job, began, change, err)
}

// upToDateOn reports whether c has followed the mailbox's mod-sequences up to the syncer's.
func (w *mailboxWatcher) upToDateOn(c *conn.Conn) bool {
	_, native := w.syncer.(*nativeSyncer)
	known := w.syncer.at().modseq
	want := w.box.want(true)
	return native && want.Suits(c.Selected()) && known != 0 && c.ModSeq() == known
}

// catchUp does the work that is due now, if any.
func (w *mailboxWatcher) catchUp(c *conn.Conn) error {
	interval := w.connectedCompareInterval()
	compare := interval > 0 && time.Since(w.pacer.compared) >= interval
	w.beginPolls()
	if !compare && !w.hasNews() {
		if callers, _ := w.demands(); !callers {
			return nil
		}
		if err := c.Do(w.ctx, &conn.Noop{}); err != nil {
			return err
		}
		if !w.hasNews() {
			w.finishPolls(w.syncer.at(), nil)
			return nil
		}
	}
	job := w.takeJob()
	began := time.Now()
	change, err := w.syncer.refresh(w.ctx, c, compare || job.reopen, job.written)
	if compare || job.reopen {
		w.pacer.compared = began
	}
	if change != nil && w.pacer.idles && !job.news && len(job.waiters) == 0 {
		w.noteMissed(&w.pacer) // only the periodic comparison has found this change
	}
	return w.finishResync(job, began, change, err)
}

// finishResync publishes the result of a resync, and answers the callers. After an error they wait on.
func (w *mailboxWatcher) finishResync(job resyncJob, began time.Time, change *mailbox.Change, err error) error {
	if err != nil {
		w.returnWaiters(job.waiters)
		w.remindLater(job.written)
		return err
	}
	// Constant changes keep the server busy for at most half of the time.
	w.restUntil = time.Now().Add(time.Since(began))
	at := w.syncer.at()
	if change != nil {
		w.pacer.interval = w.o.Current().PollMin
		w.host.publishChange(w.box, change)
	}
	w.announce()
	w.finishPolls(at, nil)
	answerWaiters(job.waiters, resyncResult{change: change, at: at})
	return nil
}

// announce publishes the watcher's progress, at its start and when its session has become the
// publisher. Receivers that lack changes then ask for them.
func (w *mailboxWatcher) announce() {
	w.mu.Lock()
	due := !w.announced
	w.announced = true
	w.mu.Unlock()
	if due {
		w.host.publishChange(w.box, w.box.hint(w.syncer.at()))
	}
}

// announceAgain makes the watcher call announce.
func (w *mailboxWatcher) announceAgain() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.announced {
		w.announced, w.news = false, urgent
		w.interrupt()
	}
}

// knows reports whether the watcher has published all changes up to status, which may be nil.
// Without mod-sequences it cannot know that. Any goroutine may call it.
func (w *mailboxWatcher) knows(status *conn.StatusData) bool {
	native, ok := w.syncer.(*nativeSyncer)
	if !ok || status == nil || status.HighestModSeq == 0 {
		return false
	}
	replaced := status.UIDValidity != 0 && status.UIDValidity != w.box.uidValidity
	_, uidNext := native.n.at()
	return !replaced && status.HighestModSeq <= native.at().modseq && status.UIDNext <= uidNext
}

// verdict returns the kind of event that must be published because of err, or 0 if the error may be
// temporary.
func (w *mailboxWatcher) verdict(c *conn.Conn, err error) mailbox.EventKind {
	if errors.Is(err, ErrUIDValidity) || errors.Is(err, ErrBackwards) || errors.Is(err, ErrNoModSeq) {
		return mailbox.EventUIDValidityChanged
	}
	e, ok := errors.AsType[*conn.StatusError](err)
	selectRefused := ok && (e.Command == "SELECT" || e.Command == "EXAMINE")
	if !selectRefused {
		return 0
	}
	switch mailbox.KindOf(boxFault("select mailbox", w.box.name, err)) {
	case mailbox.NonExistent, mailbox.NoPerm:
		return mailbox.EventDeleted
	}
	if unexplained(err) {
		if there, err := listed(w.ctx, c, w.box.name); err == nil && !there {
			return mailbox.EventDeleted
		}
	}
	return 0
}
