package upstream

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// A goneError means that the mailbox was deleted or replaced.
type goneError struct {
	error
	kind mailbox.EventKind // of the event to publish
}

// run watches the mailbox until stop is called, until the mailbox is deleted or replaced, or until
// the server refuses the user's credentials for good.
func (w *mailboxWatcher) run() {
	defer w.refuseResyncs()
	for {
		err := w.watchConnected()
		if err == nil && w.stopping.Err() == nil {
			err = w.watchShared()
		}
		gone, isGone := errors.AsType[*goneError](err)
		switch {
		case w.stopping.Err() != nil:
			return
		case err == nil, err == errNewToken:
			continue
		case isGone:
			w.logSeldom(zerolog.InfoLevel, gone.error, "mailbox is gone")
			w.host.gone(w.box, gone.kind)
			return
		case w.box.account.NeedsLogin():
			w.host.able(w.box.ID, false) // other nodes may have newer credentials
			w.host.endSessions(w.box)
			return
		}
		w.backOff(err)
	}
}

// backOff lets other nodes take over after a failure, and pauses. The pause grows with each
// failure. A call of requestResync shortens it to BackoffMin.
func (w *mailboxWatcher) backOff(err error) {
	if w.failures == 0 {
		w.logSeldom(zerolog.WarnLevel, err, "mailbox cannot be followed")
	}
	w.host.able(w.box.ID, false)
	w.stale = true
	w.failing.Store(true)
	delay := w.o.Backoff(w.failures)
	w.failures++
	_ = pause.Sleep(w.stopping, w.o.BackoffMin)
	w.takeNews() // the next attempt finds all changes
	w.rest(delay - w.o.BackoffMin)
}

// recovered logs the first success after a failure.
func (w *mailboxWatcher) recovered() {
	if w.failing.Swap(false) {
		w.logSeldom(zerolog.InfoLevel, nil, "mailbox is followed again")
	}
}

// watchConnected watches the mailbox on a connection of its own. It returns nil after stop, and if
// the watcher gets no connection or must give it up.
func (w *mailboxWatcher) watchConnected() error {
	if !w.connAllowed() {
		return nil
	}
	const own = true
	l, err := w.begin(own)
	if err == errNoSpareConn {
		w.connectLater(connectRetry(w.o))
		return nil
	}
	if err != nil {
		return err
	}
	w.box.lacksConn.Store(false)
	w.recovered()
	w.host.able(w.box.ID, true)
	w.group.connected(w)

	begun := time.Now()
	stop := onPreemption(l, w.wakeUp)
	err = w.watch(l)
	stop()
	err = w.release(l, err)
	if err == nil && l.Outdated() {
		w.stale = true
		return errNewToken
	}
	// A preempted watcher leaves the gap to the next poll. A resync would need a connection at
	// once, and could preempt the watcher of another user in turn.
	w.stale = !preempted(l)
	lasted := time.Since(begun) >= w.o.BackoffMax
	if lasted {
		w.failures = 0
	}
	if !preempted(l) {
		return err
	}
	switch {
	case !w.group.isFirst(w):
		w.connectLater(connectRetry(w.o))
	case l.Err() == nil: // the pool gives the connection back when the commands have ended
	case lasted:
		w.connectLater(roomPause)
	default: // more users than connections: they would take them from each other all the time
		w.connectLater(max(w.o.PollMax/2, roomPause))
	}
	w.restUntil = time.Now().Add(roomPause)
	return nil
}

// errNewToken means that a watcher has given up its connection for one with a newer token.
var errNewToken = errors.New("the connection is replaced before its token expires")

// roomPause is the time in which a preempted watcher makes no new connection. It would take the
// room that the pool has made for a login.
const roomPause = time.Second

// preempted reports whether the pool needs a watcher's connection for a login or a command.
func preempted(l *pool.Lease) bool {
	select {
	case <-l.Preempted():
		return true
	default:
		return false
	}
}

// onPreemption calls f on another goroutine if l is preempted before stop is called.
func onPreemption(l *pool.Lease, f func()) (stop func()) {
	stopped := make(chan struct{})
	var waiting sync.WaitGroup
	waiting.Go(func() {
		select {
		case <-l.Preempted():
			f()
		case <-stopped:
		}
	})
	return func() {
		close(stopped)
		waiting.Wait()
	}
}

// errNoSpareConn means that a limit of connections leaves none for a watcher.
var errNoSpareConn = errors.New("no connection to spare for watching")

// begin gets a connection and lets the syncer find all changes since its last one. If own is set,
// the connection is the watcher's own, and otherwise one for commands. Only without an error there
// is a lease.
func (w *mailboxWatcher) begin(own bool) (*pool.Lease, error) {
	fresh := false
	for {
		const readOnly = true
		want := w.box.want(readOnly)
		want.Watch = own
		want.Optional = own && !w.group.isFirst(w)
		want.Fresh = fresh
		l, err := w.box.account.Get(w.stopping, want)
		if own && connectionLimited(err) {
			return nil, errNoSpareConn
		}
		waiters, _, news := w.takeWaiters() // the syncer's begin checks all messages
		w.sendPoll()
		if err != nil {
			answerWaiters(waiters, resyncResult{err: err})
			return nil, w.failPolls(err)
		}
		l.Updates = w.onUpdate
		onlyPolled := !own && !w.stale && !news && len(waiters) == 0
		if onlyPolled && w.unchangedOn(l.Conn) {
			w.report(nil, nil, nil)
			return l, nil
		}
		change, err := w.syncer.begin(w.ctx, l.Conn)
		if err != nil && l.Stale(w.stopping) {
			l.Release()
			w.returnWaiters(waiters)
			fresh = true
			continue
		}
		if err != nil {
			w.report(waiters, nil, err)
			return nil, w.failPolls(w.release(l, err))
		}
		if change == nil && !w.announced {
			// Trackers that lack changes of the previous leader then ask for them.
			w.publish(w.box.hint(w.syncer.at()))
		}
		w.announced = true
		w.stale = false
		w.synced = time.Now()
		w.report(waiters, change, nil)
		return l, nil
	}
}

// failPolls answers the polls that were sent, unless the watcher is about to end, and returns err.
func (w *mailboxWatcher) failPolls(err error) error {
	_, gone := errors.AsType[*goneError](err)
	if !gone && w.stopping.Err() == nil {
		w.finishPolls(progress{}, unavailable(fmt.Errorf("%w: %w", errServerFailed, err)))
	}
	return err
}

// release releases l after its last operation has returned err. The result is err, as a goneError
// if the mailbox was deleted or replaced.
func (w *mailboxWatcher) release(l *pool.Lease, err error) error {
	defer l.Release()
	if err == nil || w.stopping.Err() != nil {
		return err
	}
	if kind := w.verdict(l.Conn, err); kind != 0 {
		return &goneError{err, kind}
	}
	return err
}

// report publishes the result of a resync, and answers the waiting callers.
func (w *mailboxWatcher) report(waiters []chan resyncResult, c *mailbox.Change, err error) {
	if err == nil && c != nil {
		w.publish(c)
		w.group.noteChange(w)
	}
	s := resyncResult{change: c, err: Fault("look at mailbox", err, false)}
	if err == nil {
		s.at = w.syncer.at()
		w.finishPolls(s.at, nil)
	}
	answerWaiters(waiters, s)
}

func (w *mailboxWatcher) publish(c *mailbox.Change) {
	w.host.publish([]mailbox.Event{mailbox.ChangeEvent(c)})
}

// pollLinger is the time after a poll in which the watcher does not return to IDLE. Clients often
// send further NOOPs at once, and each IDLE costs a round trip.
const pollLinger = 5 * time.Millisecond

// watch watches the mailbox on l until an error, until stop is called, or until it must give l up.
func (w *mailboxWatcher) watch(l *pool.Lease) error {
	c := l.Conn
	p := &pacer{
		record:   w.box.account.idleRecord(),
		idles:    c.Caps().Has(imap.CapIdle) && !w.o.NoIdle,
		interval: w.o.PollMin,
		compared: time.Now(),
	}
	p.record.watchers.Add(1)
	defer p.record.watchers.Add(-1)
	var rested time.Time // when the next resync for reported changes may begin
	for w.stopping.Err() == nil && w.connAllowed() && !preempted(l) {
		w.inIdle.Store(p.idles && !p.silent)
		waiters, written, news := w.takeWaiters()
		full := w.o.CompareInterval > 0 && time.Since(p.compared) >= w.o.CompareInterval
		if news && len(waiters) == 0 {
			w.rest(time.Until(rested))
			earlier := written
			waiters, written, _ = w.takeWaiters()
			written = append(earlier, written...)
		}
		var err error
		switch {
		case news || full || len(waiters) > 0:
			w.sendPoll()
			begun := time.Now()
			var change *mailbox.Change
			change, err = w.syncer.refresh(w.ctx, c, full, written)
			w.report(waiters, change, err)
			// Rest for as long as the resync took. So constant changes keep the server busy for at
			// most half of the time.
			rested = time.Now().Add(time.Since(begun))
			if full {
				p.compared = begun
			}
			if change != nil {
				p.interval = w.o.PollMin
			}
			if change != nil && p.idles && !news && len(waiters) == 0 {
				// Only the periodic comparison has found this change: IDLE has not reported it.
				w.noteMissed(p)
			}
		case w.finishPolls(w.syncer.at(), nil): // the NOOP below has brought no news
			w.rest(pollLinger)
		case w.sendPoll():
			err = c.Do(w.ctx, &conn.Noop{})
		default:
			err = w.awaitChanges(c, p)
		}
		if err != nil {
			return err
		}
	}
	return nil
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
