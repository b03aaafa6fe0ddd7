package upstream

import (
	"errors"
	"fmt"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// run watches the mailbox until stop is called, until the mailbox is deleted or replaced, or until
// the server refuses the user's credentials for good.
func (w *watcher) run() {
	defer w.refuseLooks()
	hinted := false // this node's progress was published
	for failed := 0; ; failed++ {
		l, err := w.begin(&hinted)
		connected := err == nil
		if connected {
			if w.box.lacksConn.Swap(false) || failed > 0 {
				w.logSeldom(zerolog.InfoLevel, nil, "mailbox is followed again")
			}
			w.host.able(w.box.ID, true)
			begun := time.Now()
			err = w.watch(l)
			if time.Since(begun) >= w.o.BackoffMax { // it worked for a while
				failed = 0
			}
		}
		kind := mailbox.EventKind(0)
		if l != nil {
			if err != nil && w.stopping.Err() == nil {
				kind = w.verdict(l.Conn, err)
			}
			l.Release()
		}
		switch {
		case w.stopping.Err() != nil:
			return
		case kind != 0:
			w.logSeldom(zerolog.InfoLevel, err, "mailbox is gone")
			w.host.gone(w.box, kind)
			return
		case err == pool.ErrWatchers:
			failed = -1
			w.waitForConn()
			continue
		case w.box.account.NeedsLogin():
			w.host.able(w.box.ID, false) // other nodes may have newer credentials
			w.host.endSessions(w.box)
			return
		case failed == 0:
			w.logSeldom(zerolog.WarnLevel, err, "mailbox cannot be followed")
		}
		w.host.able(w.box.ID, false)
		if !connected {
			w.finishPolls(progress{}, unavailable(fmt.Errorf("%w: %w", errServerFailed, err)))
		}
		// The pause grows with each failure. A call of look shortens it to BackoffMin.
		_ = pause.Sleep(w.stopping, w.o.BackoffMin)
		w.rest(w.o.Backoff(failed) - w.o.BackoffMin)
	}
}

// begin gets a connection and lets the syncer find all changes since its last connection. If the
// limit of watchers is reached, begin uses a connection for commands instead, and returns it
// together with ErrWatchers. After other errors the lease may be nil.
func (w *watcher) begin(hinted *bool) (*pool.Lease, error) {
	want := pool.Want{Mailbox: w.box.name, UIDValidity: w.box.uidValidity, ReadOnly: true, Watch: true}
	var looks []chan lookResult
	for {
		l, err := w.box.account.Get(w.stopping, want)
		if errors.Is(err, pool.ErrWatchers) {
			want.Watch = false
			l, err = w.box.account.Get(w.stopping, want)
		}
		more, _, _ := w.takeLooks() // begin checks all messages
		looks = append(looks, more...)
		w.sendPoll()
		if err != nil {
			answerLooks(looks, lookResult{err: err})
			return nil, err
		}
		l.Updates = w.onUpdate
		c, err := w.syncer.begin(w.ctx, l.Conn)
		if err != nil && l.Stale(w.stopping) {
			l.Release()
			want.Fresh = true
			continue
		}
		if err == nil && c == nil && !*hinted {
			// Publish a hint, so that trackers that lack changes of the previous leader ask for
			// them.
			w.publish(w.box.hint(w.syncer.at()))
		}
		*hinted = *hinted || err == nil
		w.report(looks, c, err)
		if err == nil && !want.Watch {
			err = pool.ErrWatchers
		}
		return l, err
	}
}

// report publishes the result of a refresh, and answers the waiting callers.
func (w *watcher) report(looks []chan lookResult, c *mailbox.Change, err error) {
	if err == nil && c != nil {
		w.publish(c)
	}
	s := lookResult{change: c, err: Fault("look at mailbox", err, false)}
	if err == nil {
		s.at = w.syncer.at()
		w.finishPolls(s.at, nil)
	}
	answerLooks(looks, s)
}

func (w *watcher) publish(c *mailbox.Change) {
	w.host.publish([]mailbox.Event{mailbox.ChangeEvent(c)})
}

// pollLinger is the time after a poll in which the watcher does not return to IDLE. Clients often
// send further NOOPs at once, and each IDLE costs a round trip.
const pollLinger = 5 * time.Millisecond

// watch watches the mailbox on l until an error, or until stop is called.
func (w *watcher) watch(l *pool.Lease) error {
	c := l.Conn
	p := &pacer{record: w.box.account.idleRecord(), idles: c.Caps().Has(imap.CapIdle) && !w.o.NoIdle, interval: w.o.PollMin, compared: time.Now()}
	p.record.watchers.Add(1)
	defer p.record.watchers.Add(-1)
	var rested time.Time // when the next refresh for reported changes may begin
	for w.stopping.Err() == nil {
		looks, written, news := w.takeLooks()
		full := w.o.CompareInterval > 0 && time.Since(p.compared) >= w.o.CompareInterval
		if news && len(looks) == 0 {
			w.rest(time.Until(rested))
			more := written
			looks, written, _ = w.takeLooks()
			written = append(more, written...)
		}
		var err error
		switch {
		case news || full || len(looks) > 0:
			w.sendPoll()
			begun := time.Now()
			var change *mailbox.Change
			change, err = w.syncer.refresh(w.ctx, c, full, written)
			w.report(looks, change, err)
			// Rest for as long as the refresh took. So constant changes keep the server busy for at
			// most half of the time.
			rested = time.Now().Add(time.Since(begun))
			if full {
				p.compared = begun
			}
			if change != nil {
				p.interval = w.o.PollMin
			}
			if change != nil && p.idles && !news && len(looks) == 0 {
				w.noteMissed(p)
			}
		case w.finishPolls(w.syncer.at(), nil):
			w.rest(pollLinger)
		case w.sendPoll():
			err = c.Do(w.ctx, &conn.Noop{})
		default:
			if !p.idles {
				l.Polls()
			}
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
func (w *watcher) verdict(c *conn.Conn, err error) mailbox.EventKind {
	if errors.Is(err, ErrUIDValidity) || errors.Is(err, ErrBackwards) || errors.Is(err, ErrNoModSeq) {
		return mailbox.EventUIDValidityChanged
	}
	e, ok := errors.AsType[*conn.StatusError](err)
	if !ok || e.Command != "SELECT" && e.Command != "EXAMINE" {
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
