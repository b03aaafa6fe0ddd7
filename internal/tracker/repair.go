package tracker

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/msn"
)

// Pauses between attempts to read a failing store. Each pause is extended by a random time of up to
// its own length. If few mailboxes wait, pauses are short, so that a recovered store is noticed
// soon (promise P4 in docs/internals/architecture.md). If thousands wait, each waits longer, so
// that they do not overload the store.
const (
	minPause   = 100 * time.Millisecond
	soonPause  = 500 * time.Millisecond // the longest pause while few mailboxes wait
	pauseShare = time.Millisecond       // added to the longest pause for each waiting mailbox
	maxPause   = 10 * time.Second
)

// longestPause returns the longest pause for the current number of waiting mailboxes.
func (s *Set) longestPause() time.Duration {
	return min(max(soonPause, time.Duration(s.repairs.Load())*pauseShare), maxPause)
}

// behind reports whether the tracker knows that it lacks changes.
func (t *tracker) behind() bool {
	return !t.loaded || t.stale || t.needSnapshot || len(t.revived) > 0 || t.heard > t.modseq
}

// scheduleRepair reads the missing changes from the store after the time wait, unless they arrive
// earlier. Without Views it does nothing: the next Open reads them.
func (t *tracker) scheduleRepair(wait time.Duration) {
	if t.repairing || t.gone != nil || len(t.views) == 0 {
		return
	}
	t.repairing = t.set.background.run(func() { t.repair(wait) })
}

// announcement returns the channel for rereadWhenAnnounced. The channel is closed when all nodes
// know that t listens, or after a timeout. It is nil if they know this already. It is also nil if t
// is loaded, because the Open that has loaded t calls rereadWhenAnnounced.
func (t *tracker) announcement() <-chan struct{} {
	t.mu.Lock()
	loaded := t.loaded
	t.mu.Unlock()
	if loaded {
		return nil
	}
	return t.registration.Announced()
}

// rereadWhenAnnounced reads the changes of the mailbox once more when the channel announced is
// closed. Until then, other nodes may have committed changes without sending them here, because
// they did not know that t listens. rereadWhenAnnounced does not block.
func (t *tracker) rereadWhenAnnounced(announced <-chan struct{}) {
	if announced == nil {
		return
	}
	t.set.background.run(func() {
		select {
		case <-announced:
			t.mu.Lock()
			defer t.mu.Unlock()
			t.stale = true
			t.scheduleRepair(0)
		case <-t.set.background.ctx.Done():
		}
	})
}

// repair waits, and then reads the store until no changes are missing or all Views are closed.
func (t *tracker) repair(wait time.Duration) {
	ctx := t.set.background.ctx
	t.set.repairs.Add(1)
	defer t.set.repairs.Add(-1)
	failures := 0
	for pause.Sleep(ctx, wait) == nil {
		err := t.reach(ctx, 0, 0)
		t.mu.Lock()
		if t.gone != nil || !t.behind() || len(t.views) == 0 {
			t.repairing = false
			t.mu.Unlock()
			return
		}
		t.mu.Unlock()
		if err == nil { // newer changes are missing by now
			wait = 0
			failures = 0
			continue
		}
		t.logRepairFailure(err)
		failures++
		delay := backoff.Delay(minPause, t.set.longestPause(), failures)
		wait = delay + rand.N(delay) // spreads the load if many nodes lose the store at the same time
	}
}

// logRepairFailure logs one line for all mailboxes with the same kind of error. The texts of errors
// differ by user and by connection.
func (t *tracker) logRepairFailure(err error) {
	due, before := t.set.repairLines.Due(mailbox.KindOf(err).String())
	if due {
		t.set.Log.Warn().Err(err).Stringer("mailbox", t.box).Int("and_before", before).Msg("mailbox cannot be brought up to date")
	}
}

// errNotYet is the error of reach if the store has no change with the requested ModSeq.
var errNotYet = &mailbox.Error{
	Kind: mailbox.Unavailable,
	Op:   "follow mailbox",
	Text: "the store does not know the change yet",
}

// reach brings the tracker up to ModSeq m of a Line. It also reads all changes that are known to be
// missing when it is called. If the tracker has another Line by now, m has no meaning and is
// ignored. One caller at a time reads the store, and the other callers wait until this read has
// ended.
func (t *tracker) reach(ctx context.Context, line uint64, m mailbox.ModSeq) error {
	return t.reachBy(ctx, t.set.Store, line, m)
}

// reachBy is reach with another reader of the store.
func (t *tracker) reachBy(ctx context.Context, reader mailstore.ChangeReader, line uint64, m mailbox.ModSeq) error {
	t.mu.Lock()
	since := t.readsBegun
	t.mu.Unlock()
	for {
		t.mu.Lock()
		tried := t.lastRead > since // a read that began after this call has succeeded, here or in another call
		if line != t.line {
			m = 0
		}
		// After a successful read that began during this call, do not wait for changes that became
		// known later: in a busy mailbox, this might never end.
		// A read in progress may be looking for changes that made the tracker stale.
		enough := !t.behind() && (t.reading == nil || m > 0) || tried && t.loaded && !t.needSnapshot
		if t.gone != nil || enough && t.modseq >= m {
			err := t.gone
			t.mu.Unlock()
			return err
		}
		if reading := t.reading; reading != nil {
			t.mu.Unlock()
			select {
			case <-reading:
				continue
			case <-ctx.Done():
				return &mailbox.Error{Kind: mailbox.Unavailable, Op: "follow mailbox", Err: context.Cause(ctx)}
			}
		}
		if tried && !t.behind() {
			t.mu.Unlock()
			return errNotYet
		}
		t.reading = make(chan struct{})
		t.readsBegun++
		t.mu.Unlock()

		err := t.readStore(ctx, reader)
		t.mu.Lock()
		close(t.reading)
		t.reading = nil
		if err == nil {
			t.lastRead = t.readsBegun
		}
		t.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// readStore brings the tracker to the store's current state.
func (t *tracker) readStore(ctx context.Context, reader mailstore.ChangeReader) error {
	t.mu.Lock()
	have := t.modseq
	heard := t.heard
	revived := t.revived
	changes := t.loaded && !t.needSnapshot && len(t.revived) == 0
	highest := t.index.Highest()
	t.stale, t.needSnapshot = false, false // events lost from now on set them again
	t.mu.Unlock()

	if changes {
		t.set.counters.repairs.Add(1)
		c, ok, err := reader.ChangesSince(ctx, t.box, have)
		if err != nil {
			return t.readFailed(err, false)
		}
		if ok && !c.Truncated && t.applyMerged(c, heard) {
			return nil
		}
	}
	s, err := reader.Snapshot(ctx, t.box)
	if err != nil {
		return t.readFailed(err, true)
	}
	t.install(s, have, heard, revived, highest)
	return nil
}

// readFailed records that reading the store failed, and whether a Snapshot was requested.
func (t *tracker) readFailed(err error, snapshot bool) error {
	t.mu.Lock()
	ended := false
	t.set.counters.failures.Add(1)
	t.stale, t.needSnapshot = true, t.needSnapshot || snapshot
	switch kind := mailbox.KindOf(err); {
	case !t.loaded:
	case kind == mailbox.NonExistent:
		ended = t.end(kind, "mailbox was deleted")
	case kind == mailbox.NoPerm:
		ended = t.end(kind, "the right to read the mailbox was withdrawn")
	}
	t.scheduleRepair(minPause)
	t.unlockAndNotify(ended)
	return err
}

// applyMerged applies the result of ChangesSince. It returns false if a Snapshot is needed.
func (t *tracker) applyMerged(c *mailbox.Change, heard mailbox.ModSeq) bool {
	t.mu.Lock()
	if ended := t.gone != nil; ended || c.Line != t.line {
		t.mu.Unlock()
		return ended
	}
	if c.ModSeq == t.modseq && t.contradicts(c.Counts) {
		t.mu.Unlock()
		return false
	}
	changed := c.ModSeq > t.modseq
	if changed {
		t.apply(c, false)
	}
	changed = t.catchUp() || changed
	t.trustStore(heard)
	t.unlockAndNotify(changed)
	return true
}

// contradicts reports whether the store has other messages than the tracker at the same ModSeq, as a
// restored backend may. Zero counts mean that the store has not sent any.
func (t *tracker) contradicts(c mailbox.Counts) bool {
	return c.UIDNext != 0 && (c.Messages != t.counts.Messages || c.UIDNext != t.counts.UIDNext)
}

// trustStore is called after the store was read, with the highest ModSeq that the tracker had heard
// of before the read. If the store has not reached this ModSeq, no such change exists, and the
// tracker stops waiting for it.
func (t *tracker) trustStore(heardBefore mailbox.ModSeq) {
	if t.heard == heardBefore && heardBefore > t.modseq {
		t.heard, t.early = t.modseq, nil
	}
}

// install brings the tracker to the state of Snapshot s. The other arguments are the values that
// the tracker's fields modseq, heard and revived, and the highest UID in its Index, had when s was
// requested.
func (t *tracker) install(s *mailstore.Snapshot, have, heard mailbox.ModSeq, revived imap.UIDSet, highest imap.UID) {
	var index msn.Index
	for _, r := range s.UIDs {
		index.AddRange(r.Start, r.Stop)
	}
	if s.Counts.UIDNext > 0 {
		index.Saw(s.Counts.UIDNext - 1)
	}

	t.mu.Lock()
	first := !t.loaded
	if first {
		t.set.counters.loads.Add(1)
	} else {
		t.set.counters.resyncs.Add(1)
	}
	switch {
	case t.gone != nil:
	case first:
		t.index = index
		t.line = s.Line
		t.uidValidity = s.UIDValidity
		t.loaded = true
		t.adopt(s)
	case s.UIDValidity != t.uidValidity:
		t.end(mailbox.NonExistent, "mailbox was renumbered")
	case s.Line == t.line && s.ModSeq < have, s.Line != t.line && s.EndedLine == t.line && s.Ended < have:
		// The store has lost changes that clients were told.
		t.set.counters.setBack.Add(1)
		t.set.Log.Error().Stringer("mailbox", t.box).Uint64("modseq", uint64(s.ModSeq)).Uint64("known", uint64(have)).
			Msg("the store has lost changes that clients know of")
		t.end(mailbox.Corrupt, "mailbox has lost changes")
	case s.Line == t.line && s.ModSeq < t.modseq:
		// Events have already brought the tracker beyond the Snapshot. Another Snapshot is read.
		t.needSnapshot = true
	default:
		t.compare(s, &index, revived, highest)
	}
	if t.gone == nil {
		for _, c := range t.early {
			if c.Line == t.line {
				t.heard = max(t.heard, c.ModSeq)
			}
		}
		t.catchUp()
		t.trustStore(heard)
	}
	t.unlockAndNotify(!first)
}

// compare makes the Index equal to the Index of Snapshot s. If s has messages that were expunged,
// compare does not add them: the next Snapshot decides whether they exist. revived has the expunged
// messages that seemed to exist again before s was requested. If s has one of them, too, the store
// has reused a UID.
//
// Since s was requested, events may have told of messages above highestBefore. If s belongs to
// another Line, it may be older than these events: in a divided cluster, a backend mailbox can
// have two leaders. So compare does not remove the newer messages: the next Snapshot decides
// whether they exist.
func (t *tracker) compare(s *mailstore.Snapshot, index *msn.Index, revived imap.UIDSet, highestBefore imap.UID) {
	added := index.Minus(&t.index)
	back := uidset.Intersect(added, upTo(t.index.Highest()))
	if uidset.Overlap(back, revived) {
		t.end(mailbox.Corrupt, "the store has reused a UID")
		return
	}
	added = uidset.Subtract(added, back)
	t.revived = uidset.Subtract(t.revived, revived)
	t.checkRevived(back)
	removed := t.index.Minus(index)
	newer := uidset.Subtract(removed, upTo(highestBefore))
	if s.Line != t.line && len(newer) > 0 {
		removed = uidset.Subtract(removed, newer)
		t.needSnapshot = true
	}
	t.remove(removed, t.modseq)
	for _, r := range added {
		t.index.AddRange(r.Start, r.Stop)
	}
	t.index.Saw(index.Highest())
	if s.Line != t.line {
		t.line, t.heard = s.Line, 0
		for _, v := range t.views {
			v.renumbered()
		}
	}
	t.cache = nil
	t.adopt(s)
}

// upTo returns the set of all UIDs up to uid, which may be 0.
func upTo(uid imap.UID) imap.UIDSet {
	if uid == 0 {
		return nil
	}
	return imap.UIDSet{{Start: 1, Stop: uid}}
}

// adopt takes over the data of a Snapshot other than the UIDs.
func (t *tracker) adopt(s *mailstore.Snapshot) {
	t.modseq, t.ahead = s.ModSeq, nil
	t.counts = s.Counts
	t.privateSeen = s.PrivateSeen
	t.recentFrom = max(t.recentFrom, s.RecentFrom)
	if t.hasSurplusKeywords() {
		t.keywords = nil
	}
	t.learnKeywords(s.Keywords)
	t.listed = len(s.Keywords)
	t.unseen = unseen{uid: s.FirstUnseen}
	t.log.reset(s.ModSeq) // the flags of any message may have changed
}
