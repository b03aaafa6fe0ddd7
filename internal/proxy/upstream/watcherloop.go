package upstream

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// run watches the mailbox until stop is called, or until the mailbox is deleted or replaced. It returns
// earlier when the watcher waits on a connection, which needs no goroutine. The end of the wait calls run
// again.
func (w *mailboxWatcher) run() {
	for {
		state, step, until := w.plan()
		var err error
		switch step {
		case stepFinish:
			w.finish()
			return
		case stepRequest:
			w.requestLease()
		case stepAwaitLease:
			w.awaitLease(until)
		case stepBorrow:
			w.borrowLease(&state)
		case stepBackOff:
			<-until.Done()
		case stepFollow:
			err = w.follow()
		case stepNoop:
			err = w.noop(&state)
		case stepResync:
			err = w.resync()
		case stepCompare:
			err = w.compare()
		case stepIdle:
			w.startIdle(until, state.noopAt)
			return
		case stepPause:
			context.AfterFunc(until, w.run)
			return
		case stepRelease:
			w.release(nil)
		}
		if err != nil {
			w.release(err)
		}
	}
}

// plan returns the present state and the next step. For a wait, until ends with it.
func (w *mailboxWatcher) plan() (state watcherState, step stepKind, until context.Context) {
	for {
		w.mu.Lock()
		w.alarm.reset()
		selected := w.selected
		w.mu.Unlock()

		now := time.Now()
		state = watcherState{stopping: w.stopping.Err() != nil}
		w.observeConnection(&state, selected)
		w.observePacer(&state, now)

		w.mu.Lock()
		w.observeRequests(&state)
		next := state.next(now)
		if next.kind.waits() {
			until = w.alarm.wait(next.until)
		}
		w.mu.Unlock()
		if until != nil || !next.kind.waits() {
			return state, next.kind, until
		}
	}
}

// observeRequests adds the reasons for a resync to s. mu is held.
func (w *mailboxWatcher) observeRequests(s *watcherState) {
	s.hasWaiters = w.hasCallers()
	s.unpolled = w.unpolled.made
	s.polled = w.polled.made
	s.urgency = max(w.unpolled.urgency, w.polled.urgency)
	s.reopen = w.unpolled.reopen || w.polled.reopen
	s.reported = w.reported
}

// hasCallers reports whether clients wait for a resync. mu is held.
func (w *mailboxWatcher) hasCallers() bool { return len(w.unpolled.callers)+len(w.polled.callers) > 0 }

// follow makes a new connection report the mailbox's changes. If the syncer has missed no response of
// it, or can ask for the changes there, that needs no command.
func (w *mailboxWatcher) follow() error {
	c := w.connection.lease.Conn
	followed, updates := w.abandonBacklog()
	continues := followed == c
	if continues {
		w.replay(updates)
	}
	if native, ok := w.syncer.(*nativeSyncer); ok && !continues {
		if len(updates) > 0 || w.hasUnpublished() {
			w.markUnpolled() // the server has reported these changes on another connection
		}
		var behind bool
		continues, behind = native.continueOn(c)
		if behind {
			w.noteReport()
		}
	}
	w.connection.state = leaseFollowing
	if continues {
		c.Follow = nil
		return nil
	}
	w.markPolled() // begin checks all messages
	w.pacer.compared = time.Now()
	return w.serve(func(resyncRequest, bool) (*mailbox.Change, error) { return w.syncer.begin(w.ctx, c) })
}

// markPolled must precede each command that finds all changes so far.
func (w *mailboxWatcher) markPolled() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.polled.add(w.unpolled.take())
	w.polled.made = true
}

// markUnpolled makes a NOOP precede the next resync.
func (w *mailboxWatcher) markUnpolled() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unpolled.add(w.polled.take())
	w.unpolled.made = true
}

func (w *mailboxWatcher) noop(s *watcherState) error {
	l := w.connection.lease
	if passed(s.noopAt, time.Now()) {
		w.pacer.slowDown(w.group.o.Current().PollMax)
	}
	if s.mayKeepConn {
		overdue, cancel := context.WithCancel(context.Background())
		cancel()
		defer w.box.session.ExpectAnswer(l, overdue)()
	}
	w.markPolled()
	return l.Do(w.ctx, &imapclient.Noop{})
}

func (w *mailboxWatcher) resync() error {
	return w.serve(func(r resyncRequest, reported bool) (*mailbox.Change, error) {
		if !reported && r.urgency == notUrgent {
			return nil, nil
		}
		return w.syncer.refresh(w.ctx, w.connection.lease.Conn, reportedChanges, r.written)
	})
}

func (w *mailboxWatcher) compare() error {
	w.markPolled()
	w.pacer.compared = time.Now()
	return w.serve(func(r resyncRequest, reported bool) (*mailbox.Change, error) {
		change, err := w.syncer.refresh(w.ctx, w.connection.lease.Conn, allChanges, r.written)
		unexpected := !reported && r.urgency == notUrgent && len(r.callers) == 0
		if change != nil && unexpected && w.inIdle.Load() {
			w.noteMissed()
		}
		return change, err
	})
}

// serve finds the changes for the polled requests and the server's reports, publishes them, and answers
// the callers. After an error they wait on.
func (w *mailboxWatcher) serve(find func(r resyncRequest, reported bool) (*mailbox.Change, error)) error {
	w.mu.Lock()
	request := w.polled.take()
	reported := w.reported
	selected := w.selected
	w.reported = false
	w.resolving = reported || request.urgency > notUrgent
	w.mu.Unlock()

	began := time.Now()
	change, err := find(request, reported)
	if err != nil {
		w.request(request)
		return err
	}
	w.connection.state = leaseResynced
	hasAsked := request.made || reported // a new lease alone must not delay the next NOOP
	if hasAsked || w.pacer.resyncedAt.IsZero() {
		w.pacer.resynced(began, time.Now())
	}
	at := w.syncer.at()
	hasCallers := len(request.callers) > 0
	if change != nil && w.box.needsCounts() {
		if w.host.showChange(w.box, change) {
			request.answer(resyncResult{change: change, at: at})
		}
		change = w.withCounts(change)
	}
	if change != nil {
		w.pacer.interval = w.group.o.Current().PollMin
		w.host.publishChange(w.box, change)
	}
	// Clients often send commands after an answer or a new message, and each IDLE costs a round trip.
	if hasCallers || selected && change != nil && len(change.Added) > 0 {
		w.pacer.delayIdle(scheduler.Settle)
	}
	w.recovered()
	w.announce()
	w.mu.Lock()
	w.resolving = false
	w.mu.Unlock()
	request.answer(resyncResult{change: change, at: at})
	return nil
}
