package upstream

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// request returns the watcher's request for a connection to wait on.
func (w *mailboxWatcher) request() scheduler.Request {
	w.mu.Lock()
	selected := w.selected
	w.mu.Unlock()
	r := scheduler.Request{Mailbox: w.box.name, Fragile: !w.box.account.can(imap.CapCondStore)}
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
	mayNotify := w.group.notifyWorks() && w.box.account.isPersonal(w.name)
	switch {
	case !w.group.idles, mayNotify && (w.o.PreferNotify || !selected):
		r.Demand = scheduler.Shared
	case !selected:
		r.Demand = scheduler.Extra
	}
	return r
}

// acquire waits for a connection to wait on. If a resync is due earlier, it returns one for that.
func (w *mailboxWatcher) acquire() (*pool.Lease, error) {
	for w.stopping.Err() == nil {
		if request := w.request(); w.ticket == nil || request != w.requested {
			w.cancelTicket()
			w.ticket, w.requested = w.box.account.Request(request), request
		}
		obstacle, retryAt := w.ticket.Obstacle()
		if obstacle != scheduler.None {
			w.group.setObstacle(w, obstacle, retryAt)
		}
		wait, known := w.untilResync(obstacle != scheduler.None)
		if wait <= 0 {
			return w.acquireForResync()
		}
		if until := w.beginPause(wait, known); until != nil {
			select {
			case <-w.ticket.Ready():
			case <-w.ticket.Degraded():
			case <-until.Done():
			}
			w.endPause()
		}
		select {
		case <-w.ticket.Ready():
			return w.redeemTicket()
		default:
		}
	}
	return nil, context.Cause(w.stopping)
}

// untilResync returns the time until the watcher must borrow a connection, and the news that it has
// taken into account. degraded means that it will not get its own one soon.
func (w *mailboxWatcher) untilResync(degraded bool) (time.Duration, urgency) {
	callers, news := w.demands()
	switch {
	case callers:
		return 0, news
	case news == urgent, degraded && (news == later || w.backlog.hasNews()):
		return time.Until(w.restUntil), urgent
	case degraded:
		return max(time.Until(w.pacer.compared.Add(w.compareInterval())), time.Until(w.restUntil)), news
	}
	return w.o.Current().PollMax, later
}

// acquireForResync returns the first connection that the watcher gets.
func (w *mailboxWatcher) acquireForResync() (*pool.Lease, error) {
	callers, _ := w.demands()
	if time.Since(w.pacer.compared) >= w.compareInterval() {
		w.recheck()
	}
	resync := w.box.account.Request(scheduler.Request{Kind: scheduler.Resync, Mailbox: w.box.name, Background: !callers})
	for {
		select {
		case <-resync.Ready():
			return resync.Await(w.stopping)
		case <-w.stopping.Done():
			return resync.Await(w.stopping)
		case <-w.ticket.Ready():
			resync.Cancel()
			return w.redeemTicket()
		case <-w.ticket.Degraded():
			obstacle, retryAt := w.ticket.Obstacle()
			w.group.setObstacle(w, obstacle, retryAt)
		}
	}
}

func (w *mailboxWatcher) redeemTicket() (*pool.Lease, error) {
	ticket := w.ticket
	w.ticket = nil
	w.group.setObstacle(w, scheduler.None, time.Time{})
	return ticket.Await(w.stopping)
}

func (w *mailboxWatcher) cancelTicket() {
	if w.ticket != nil {
		w.ticket.Cancel()
		w.ticket = nil
	}
}

// compareTimePerMessage sets the time between comparisons of a polled mailbox without mod-sequences,
// whose flags STATUS does not show. With the default options, a mailbox of up to 1,000 messages is
// compared every PollMax, and one of 10,000 or more every CompareInterval.
const compareTimePerMessage = 30 * time.Millisecond

// compareInterval returns the time between comparisons of a mailbox without a connection.
func (w *mailboxWatcher) compareInterval() time.Duration {
	interval := cmp.Or(w.o.Current().CompareInterval, w.o.Current().PollMax)
	if status := w.box.status.Load(); status != nil && status.HighestModSeq == 0 {
		return min(interval, max(w.o.Current().PollMax, time.Duration(status.Messages)*compareTimePerMessage))
	}
	return interval
}

// maxBacklog limits the updates in a backlog. Beyond that, the watcher reads its mailbox again.
const maxBacklog = 1024

// A backlog collects the news of a mailbox while commands use the watcher's connection. So the watcher
// can continue there without reading the mailbox again.
type backlog struct {
	conn *conn.Conn

	mu        sync.Mutex
	updates   []conn.Update
	broken    bool // updates is incomplete, or the mailbox is no longer selected
	abandoned bool // the watcher has ended, or uses another connection
}

// follow starts a backlog on c, which the watcher is about to release.
func (w *mailboxWatcher) follow(c *conn.Conn) {
	b := &backlog{conn: c}
	w.backlog = b
	c.Follow = func(u conn.Update) {
		first, abandoned := b.record(u)
		switch {
		case u.Kind == conn.Left || u.Kind == conn.Flags:
		case abandoned: // polls and NOTIFY still leave the mailbox to this connection
			w.group.deliver(report{w.name, &conn.StatusData{HighestModSeq: u.Row.ModSeq}})
		case first:
			w.wakeUp()
		}
	}
}

// record adds u, and reports whether it is the first news.
func (b *backlog) record(u conn.Update) (first, abandoned bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.abandoned, u.Kind == conn.Flags:
	case u.Kind == conn.Left:
		b.broken = true
	case len(b.updates) == maxBacklog:
		b.broken = true
	default:
		u.UIDs = slices.Clone(u.UIDs)
		b.updates = append(b.updates, u)
		return len(b.updates) == 1, false
	}
	return false, b.abandoned
}

// hasNews reports whether the server has reported anything. b may be nil.
func (b *backlog) hasNews() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.updates) > 0
}

// abandonBacklog ends the backlog, and returns its connection and updates. The connection is nil if
// they are incomplete.
func (w *mailboxWatcher) abandonBacklog() (*conn.Conn, []conn.Update) {
	b := w.backlog
	if b == nil {
		return nil, nil
	}
	w.backlog = nil
	b.mu.Lock()
	defer b.mu.Unlock()
	updates := b.updates
	b.updates, b.abandoned = nil, true
	if b.broken {
		return nil, nil
	}
	return b.conn, updates
}

// replayBacklog gives the syncer the responses that c has had since the watcher released it. It
// returns false if they are not known.
func (w *mailboxWatcher) replayBacklog(c *conn.Conn) bool {
	followed, updates := w.abandonBacklog()
	if followed != c {
		return false
	}
	for _, u := range updates {
		w.onUpdate(u)
	}
	return true
}
