package upstream

import (
	"context"
	"errors"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A watcherConnection is a watcher's connection, or its request for one. Only the watcher's goroutine
// uses it.
type watcherConnection struct {
	// wanted describes the connection on which the watcher should wait. It is computed before each
	// step, since it depends on whether a client has selected the mailbox, and whether NOTIFY works.
	wanted scheduler.Request
	// requested is the value of wanted at the last requestLease. If the two differ, the watcher
	// gives up its ticket or its lease, and makes a new request.
	requested scheduler.Request
	// ticket is the pending request. It becomes nil when the watcher takes its result, or backs off.
	// It stays pending while the watcher uses a borrowed connection.
	ticket *connpool.Ticket

	// lease is the connection, from takeLease until release. It is nil exactly if state is noLease.
	lease *connpool.Lease
	// state is the source of watcherState.lease.
	state leaseState
	// leasedAt is the time of the last successful takeLease.
	leasedAt time.Time

	// failures counts consecutive failures, and sets the length of the back-off. It returns to 0
	// when a lease is released without an error, or has lasted for BackoffMax.
	failures int
	// failedAt and retryAt are the start and the end of the back-off, at least BackoffMin apart.
	// requestLease resets retryAt to zero; failedAt has no meaning then.
	failedAt time.Time
	retryAt  time.Time
}

// observeConnection adds the watcher's connection or its request to s.
func (w *mailboxWatcher) observeConnection(s *watcherState, selected bool) {
	c := &w.connection
	c.wanted = w.wantedLease(selected)
	s.lease = c.state
	if c.lease != nil {
		s.mayKeepConn = !isBorrowed(c.lease) && !preempted(c.lease) && c.wanted == c.requested
		return
	}
	s.retryAt = c.retryAt
	if !c.retryAt.IsZero() {
		s.waiterRetryAt = earliest(c.retryAt, c.failedAt.Add(w.group.o.Current().BackoffMin))
	}
	s.requested = c.ticket != nil && c.wanted == c.requested
	s.degraded = s.requested && w.passOnObstacle()
	s.backlogged = w.backlog.Load().hasUpdates() || w.unfollowed.Load() && w.group.isDelayed(w)
}

// passOnObstacle reports whether the pool will not grant the ticket soon, and tells the accountWatcher so.
func (w *mailboxWatcher) passOnObstacle() bool {
	obstacle, retryAt := w.connection.ticket.Obstacle()
	if obstacle != scheduler.None {
		w.group.setObstacle(w, obstacle, retryAt)
	}
	return obstacle != scheduler.None
}

// wantedLease returns the watcher's request for a connection to wait on.
func (w *mailboxWatcher) wantedLease(selected bool) scheduler.Request {
	r := scheduler.Request{Mailbox: w.box.name}
	inbox := w.name == mailbox.Inbox
	switch {
	case selected && inbox:
		r.Kind = scheduler.WatchInbox
	case selected:
		r.Kind = scheduler.Watch
	case inbox:
		r.Kind = scheduler.UnattendedInbox
	default:
		r.Kind = scheduler.Unattended
	}
	mayNotify := w.group.notifyWorks() && w.box.session.isPersonal(w.name)
	switch {
	case !w.group.idles, mayNotify && (w.group.o.PreferNotify || !selected):
		r.Demand = scheduler.Shared
	case !selected:
		r.Demand = scheduler.Extra
	}
	return r
}

func (w *mailboxWatcher) requestLease() {
	c := &w.connection
	w.cancelTicket()
	c.retryAt = time.Time{}
	c.requested = c.wanted
	c.ticket = w.box.session.Request(c.requested)
}

func (w *mailboxWatcher) cancelTicket() {
	if c := &w.connection; c.ticket != nil {
		c.ticket.Cancel()
		c.ticket = nil
	}
}

// awaitLease waits for the ticket, or until the state changes.
func (w *mailboxWatcher) awaitLease(until context.Context) {
	ticket := w.connection.ticket
	select {
	case <-ticket.Ready():
	case <-ticket.Degraded():
	case <-until.Done():
	}
	select {
	case <-ticket.Ready():
		w.redeemTicket()
	default:
	}
}

// borrowLease takes the first connection that the watcher gets.
func (w *mailboxWatcher) borrowLease(s *watcherState) {
	if passed(s.compareAt, time.Now()) {
		w.recheck()
	}
	ticket := w.connection.ticket
	borrowing := w.box.session.Request(scheduler.Request{Kind: scheduler.Resync, Mailbox: w.box.name, Background: !s.hasWaiters})
	if !s.hasWaiters {
		w.setBorrowing(borrowing)
		defer w.setBorrowing(nil)
		w.hurryBorrowing()
	}
	for {
		select {
		case <-borrowing.Ready():
			w.takeLease(borrowing)
			return
		case <-w.stopping.Done():
			borrowing.Cancel()
			return
		case <-ticket.Ready():
			borrowing.Cancel()
			w.redeemTicket()
			return
		case <-ticket.Degraded():
			obstacle, retryAt := ticket.Obstacle()
			w.group.setObstacle(w, obstacle, retryAt)
		}
	}
}

func (w *mailboxWatcher) setBorrowing(t *connpool.Ticket) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.borrowing = t
}

// hurryBorrowing tells the pool if clients have begun to wait for the watcher's request. Any goroutine may
// call it.
func (w *mailboxWatcher) hurryBorrowing() {
	w.mu.Lock()
	borrowing := w.borrowing
	awaited := w.hasCallers()
	w.mu.Unlock()
	if borrowing != nil && awaited {
		borrowing.Hurry()
	}
}

func (w *mailboxWatcher) redeemTicket() {
	ticket := w.connection.ticket
	w.connection.ticket = nil
	w.group.setObstacle(w, scheduler.None, time.Time{})
	w.takeLease(ticket)
}

// takeLease takes the result of a ticket that is ready.
func (w *mailboxWatcher) takeLease(ticket *connpool.Ticket) {
	l, err := ticket.Await(w.stopping)
	if err != nil {
		w.onLeaseError(err)
		return
	}
	c := &w.connection
	c.lease = l
	c.state = leaseNew
	c.leasedAt = time.Now()
	l.Updates = w.onUpdate
	w.pacer.isDovecot = l.IsDovecot()
	if !isBorrowed(l) {
		w.box.session.OnPreemption(l, w.wakeUp)
		w.pacer.record.watchers.Add(1)
	}
}

// onLeaseError handles a failed request for a connection: waiting clients get the error, and the
// next attempt is delayed.
func (w *mailboxWatcher) onLeaseError(err error) {
	if w.stopping.Err() != nil {
		return
	}
	w.failCallers(Fault("look at mailbox", err, false))
	switch {
	case !w.box.session.Credential.Valid():
		<-w.stopping.Done() // the end of the session stops its watchers
	case w.connection.ticket == nil: // the user is throttled
		w.backOff(err)
	default: // the pool tries again by itself
		w.pacer.restUntil = time.Now().Add(w.noteFailure(err))
	}
}

// release releases the connection. After an error it backs off, or ends the watcher if its mailbox is gone.
func (w *mailboxWatcher) release(err error) {
	c := &w.connection
	l, resynced := c.lease, c.state == leaseResynced
	if err == nil || time.Since(c.leasedAt) >= w.group.o.Current().BackoffMax {
		c.failures = 0
	}
	w.mu.Lock()
	w.unpolled.add(w.polled.take()) // the next connection may be another one
	w.mu.Unlock()

	var end mailbox.EventKind
	switch {
	case c.state == leaseNew:
	case err == nil:
		w.startBacklog(l.Conn)
	case w.stopping.Err() != nil:
		err = nil
	case !resynced && l.Stale(w.stopping), errors.Is(err, imapclient.ErrClosed) && preempted(l):
		err = nil // the pool has another connection, or needs the room of this one
	default:
		end = w.goneEvent(l.Conn, err)
	}
	if !isBorrowed(l) {
		w.pacer.record.watchers.Add(-1)
	}
	l.Release()
	c.lease = nil
	c.state = noLease

	switch {
	case end != 0:
		w.endGone(end, err)
	case err != nil && resynced: // the next connection may serve the callers
		w.backOff(err)
	case err != nil:
		w.failCallers(Fault("look at mailbox", err, false))
		w.backOff(err)
	}
}

// isBorrowed reports whether l is a lease for commands, which a watcher must release after one resync.
// The pool never preempts such a lease, so it has no channel for that.
func isBorrowed(l *connpool.Lease) bool { return l.Preempted() == nil }

// preempted reports whether the pool needs a watcher's connection.
func preempted(l *connpool.Lease) bool {
	select {
	case <-l.Preempted():
		return true
	default:
		return false
	}
}

// goneEvent returns the kind of event that must be published because of err, or 0 if the error may be
// temporary.
func (w *mailboxWatcher) goneEvent(c *imapclient.Conn, err error) mailbox.EventKind {
	if isReplaced(err) {
		return mailbox.EventUIDValidityChanged
	}
	e, ok := errors.AsType[*imapclient.StatusError](err)
	selectRefused := ok && (e.Command == "SELECT" || e.Command == "EXAMINE")
	if !selectRefused {
		return 0
	}
	switch mailbox.KindOf(boxFault("select mailbox", w.box.name, err)) {
	case mailbox.NonExistent, mailbox.NoPerm:
		return mailbox.EventDeleted
	}
	if unexplained(err) && !isInbox(w.box.name) {
		if there, err := listed(w.ctx, c, w.box.name); err == nil && !there {
			return mailbox.EventDeleted
		}
	}
	return 0
}

// endGone ends the watcher of a mailbox that was deleted or replaced.
func (w *mailboxWatcher) endGone(kind mailbox.EventKind, cause error) {
	w.logSeldom(zerolog.InfoLevel, cause, "mailbox is gone")
	if !w.box.isPublisher.Load() {
		w.box.endIsKnown.Store(true)
	}
	w.host.gone(w.box, kind)
	w.end()
}

// backOff delays the next request for a connection, after which the watcher resyncs.
func (w *mailboxWatcher) backOff(err error) {
	c := &w.connection
	w.cancelTicket() // nobody would use its connection
	c.failedAt = time.Now()
	c.retryAt = c.failedAt.Add(max(w.noteFailure(err), w.group.o.Current().BackoffMin))
	w.scheduleResync(nil)
}

// noteFailure returns the pause before the next attempt, which grows with each failure.
func (w *mailboxWatcher) noteFailure(err error) time.Duration {
	if !w.failing.Swap(true) {
		w.logSeldom(zerolog.WarnLevel, err, "mailbox cannot be followed")
	}
	w.host.failingChanged(w.box)
	w.connection.failures++
	return w.group.o.Current().Backoff(w.connection.failures - 1)
}

// recovered clears the watcher's failure after a successful resync.
func (w *mailboxWatcher) recovered() {
	if w.failing.Swap(false) {
		w.logSeldom(zerolog.InfoLevel, nil, "mailbox is followed again")
		w.host.failingChanged(w.box)
	}
}
