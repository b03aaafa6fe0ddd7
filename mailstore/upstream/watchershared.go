package upstream

import (
	"cmp"
	"context"
	"time"

	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A watcher without a connection of its own gets reports from its accountWatcher. After each one it
// resyncs the mailbox on a connection for commands.

// compareTimePerMessage sets the time between comparisons of a mailbox without mod-sequences, whose
// flags STATUS does not show. With the default options, a mailbox of up to 1,000 messages is
// compared every PollMax, and one of 10,000 or more every CompareInterval.
const compareTimePerMessage = 30 * time.Millisecond

// watchShared watches the mailbox without a connection of its own. It returns after an error, after
// stop, or when it is time to ask for a connection.
func (w *mailboxWatcher) watchShared() error {
	w.group.share(w)
	for w.stopping.Err() == nil {
		if w.takeNews() || w.untilCompare() <= 0 {
			w.stale = true
		}
		if w.connAllowed() && w.untilConnect() <= 0 && !w.hasCallers() {
			return nil
		}
		w.noteLimit()
		var err error
		switch {
		case w.hasCallers():
			err = w.resync()
		case w.stale && time.Now().Before(w.restUntil):
			w.rest(time.Until(w.restUntil))
		case w.stale:
			err = w.resyncInTurn()
		case w.connAllowed():
			w.rest(min(w.untilCompare(), w.untilConnect()))
		default:
			w.rest(w.untilCompare())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// noteLimit logs that the mailbox is polled because of a limit. It lets other nodes take over,
// since they may have a connection to spare: at first, and then once in each CompareInterval.
func (w *mailboxWatcher) noteLimit() {
	limited := w.group.limits(w)
	limitedBefore := w.box.lacksConn.Swap(limited)
	if !limited || limitedBefore && time.Since(w.offered) < w.compareInterval() {
		return
	}
	if !limitedBefore {
		w.group.logLimit()
	}
	w.offered = time.Now()
	w.host.able(w.box.ID, false)
}

func (w *mailboxWatcher) compareInterval() time.Duration {
	return cmp.Or(w.o.CompareInterval, w.o.PollMax)
}

// untilCompare returns the time until the mailbox must be compared, even without a report.
func (w *mailboxWatcher) untilCompare() time.Duration {
	interval := w.compareInterval()
	if status := w.box.status.Load(); status != nil && status.HighestModSeq == 0 {
		interval = min(interval, max(w.o.PollMax, time.Duration(status.Messages)*compareTimePerMessage))
	}
	return time.Until(w.synced.Add(interval))
}

// resyncInTurn is resync after awaitTurn. It returns early if a client waits.
func (w *mailboxWatcher) resyncInTurn() error {
	return w.pause(w.o.PollMax, func(until context.Context) error {
		done, ok := w.group.awaitTurn(until)
		if !ok {
			return nil
		}
		defer done()
		return w.resync()
	})
}

// resync finds and publishes all changes, on a connection for commands.
func (w *mailboxWatcher) resync() error {
	begun := time.Now()
	l, err := w.begin(false)
	if err != nil {
		return err
	}
	l.Release()
	// Constant changes keep the server busy for at most half of the time.
	w.restUntil = time.Now().Add(time.Since(begun))
	w.recovered()
	w.failures = 0
	if !w.box.lacksConn.Load() {
		w.host.able(w.box.ID, true)
	}
	return nil
}

// unchangedOn reports whether a NOOP on c proves that all changes are published. That costs the
// server much less than EXAMINE, but is possible only if c has followed the mailbox's
// mod-sequences.
func (w *mailboxWatcher) unchangedOn(c *conn.Conn) bool {
	_, native := w.syncer.(*nativeSyncer)
	known := w.syncer.at().modseq
	want := w.box.want(true)
	if !native || !want.Suits(c.Selected()) || known == 0 || c.ModSeq() != known {
		return false
	}
	return c.Do(w.ctx, &conn.Noop{}) == nil && c.ModSeq() == known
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

// allowConn says whether the watcher may have a connection of its own. Either change needs a
// resync.
func (w *mailboxWatcher) allowConn(allowed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mayConnect != allowed {
		w.mayConnect = allowed
		w.connectAt = time.Time{}
		w.news = true
		w.interrupt()
	}
}

func (w *mailboxWatcher) connAllowed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mayConnect
}

// connectNow makes the watcher ask for a connection without further delay.
func (w *mailboxWatcher) connectNow() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.connectAt = time.Time{}
	w.news = true
	w.interrupt()
}

// connectLater delays the next request for a connection.
func (w *mailboxWatcher) connectLater(delay time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.connectAt = time.Now().Add(delay)
}

// untilConnect returns the time until the watcher asks for a connection, if it may have one.
func (w *mailboxWatcher) untilConnect() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Until(w.connectAt)
}

// takeNews reports whether there were reports or writes since the last call.
func (w *mailboxWatcher) takeNews() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	news := w.news
	w.news = false
	return news
}

// hasCallers reports whether callers of requestResync or of requestPoll are waiting.
func (w *mailboxWatcher) hasCallers() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.waiters) > 0 || w.polled()
}

// leadsWithoutConn reports whether this node leads the mailbox, but only polls it because of a
// limit.
func (b *box) leadsWithoutConn() bool { return b.lacksConn.Load() && b.currentWatcher() != nil }
