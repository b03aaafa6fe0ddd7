package tracker

import (
	"slices"
	"strings"
	"sync"
	"unsafe"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/msn"
)

// maxEarly is the largest number of Changes stored while an earlier Change is missing. If there are
// more, the tracker asks the store.
const maxEarly = 32

// A tracker follows one mailbox on this node.
//
// Invariant: index, counts, keywords and cached flags are the store's state at modseq. If a View
// was told of a UID that is removed from index, the UID is pending in this View until the client is
// told of the expunge.
type tracker struct {
	set          *Set
	box          mailbox.ID
	listener     eventbus.Listener
	registration *eventbus.Registration

	// Guarded by Set.mu.
	users int    // number of Views and of Opens in progress
	stop  func() // ends mailstore.Watched.Watch; nil without users

	mu         sync.Mutex
	views      []*View       // replaced, never modified: the method unlock reads the slice after it has released mu
	gone       error         // set when the mailbox cannot be followed any more, with the reason
	reading    chan struct{} // a goroutine is reading the store; closed at its end
	readsBegun uint64        // number of reads begun
	lastRead   uint64        // number of the latest successful read
	loaded     bool

	privateSeen bool // each guest has a private \Seen

	// Known gaps. If there are none, all booleans are false and heard <= modseq.
	stale        bool           // events with unknown ModSeqs were lost
	needSnapshot bool           // ChangesSince does not suffice, only a Snapshot
	repairing    bool           // a goroutine will close the gaps
	queued       bool           // waits in Set.comparison
	revived      imap.UIDSet    // expunged messages that seem to exist again; see checkRevived
	heard        mailbox.ModSeq // highest ModSeq known to exist in this Line
	early        []*mailbox.Change

	index       msn.Index
	ahead       imap.UIDSet // messages expunged after modseq that index does not have any more
	line        uint64
	modseq      mailbox.ModSeq
	uidValidity uint32
	recentFrom  imap.UID
	counts      mailbox.Counts
	keywords    []string // in order of first use; its elements never change
	learned     int      // number of keywords that were ever added to keywords
	listed      int      // number of keywords in the last Snapshot
	unseen      unseen
	log         flagLog
	cache       *flagCache // nil until first used

	guests map[*View]mailbox.AccountID // the Views of guests; nil if there are none
}

// newTracker returns a tracker that listens but has not loaded the mailbox.
func newTracker(s *Set, box mailbox.ID) *tracker {
	t := &tracker{set: s, box: box}
	t.listener = eventbus.Listener{
		Name: "tracker", Scope: eventbus.Mailbox, Delivery: eventbus.Sync,
		Handle: t.handle, Lost: t.lost, Compare: t.compareLater,
	}
	t.registration = s.Bus.Listen(&t.listener, eventbus.MailboxKey(box))
	return t
}

// handle handles events from the bus.
func (t *tracker) handle(events []mailbox.Event) error {
	t.mu.Lock()
	changed := false
	for i := range events {
		switch e := &events[i]; e.Kind {
		case mailbox.EventChanged:
			changed = t.receive(e.Change) || changed
		case mailbox.EventDeleted:
			changed = t.end(mailbox.NonExistent, "mailbox was deleted") || changed
		case mailbox.EventUIDValidityChanged:
			changed = t.end(mailbox.NonExistent, "mailbox was renumbered") || changed
		}
	}
	t.unlockAndNotify(changed)
	return nil
}

// markStale records that changes may have been missed while the mailbox had no users.
func (t *tracker) markStale() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stale = t.stale || t.loaded
}

// lost is called by the bus after it dropped events for this tracker.
func (t *tracker) lost() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.set.counters.lost.Add(1)
	t.stale = true
	t.scheduleRepair(0)
}

// unlockAndNotify ends a critical section. If anything changed, it notifies the watchers.
func (t *tracker) unlockAndNotify(changed bool) {
	views := t.views
	if changed && t.privateSeen {
		views = t.withNews() // a private \Seen concerns only one user
	}
	t.mu.Unlock()
	if !changed {
		return
	}
	for _, v := range views {
		v.watcher.Changed()
	}
}

// ended returns the reason why the mailbox cannot be followed any more, or nil.
func (t *tracker) ended() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.gone
}

// end stops following the mailbox and invalidates all Views. It returns false if the tracker had
// ended before.
func (t *tracker) end(kind mailbox.Kind, why string) bool {
	if t.gone != nil {
		return false
	}
	t.gone = &mailbox.Error{Kind: kind, Op: "follow mailbox", Text: why}
	t.early, t.cache = nil, nil
	return true
}

// maxAdded is the most messages that one Change may add. A few octets can name all possible UIDs,
// and adding each takes time.
const maxAdded = 1 << 20

// receive handles one Change from the bus by the gap rule: it is applied only if Prev <= modseq <
// ModSeq. It reports whether anything changed.
func (t *tracker) receive(c *mailbox.Change) bool {
	truncated := c.Truncated || uidset.Count(c.Added) > maxAdded
	switch {
	case t.gone != nil:
		return false
	case !t.loaded && truncated:
		t.stale = true
		return false
	case !t.loaded:
		t.keep(c)
		return false
	case c.Line != t.line:
		t.needSnapshot = true
		t.scheduleRepair(0)
		return false
	case c.ModSeq <= t.modseq:
		return false
	}
	t.heard = max(t.heard, c.ModSeq)
	switch {
	case truncated:
		t.stale = true
		t.scheduleRepair(0)
		return false
	case c.Prev > t.modseq:
		t.set.counters.gaps.Add(1)
		t.keep(c)
		t.scheduleRepair(t.set.GapWait)
		return false
	}
	t.apply(c, !c.Merged)
	t.catchUp()
	return true
}

// keep stores c until the Changes before it have arrived.
func (t *tracker) keep(c *mailbox.Change) {
	if len(t.early) < maxEarly {
		t.early = append(t.early, c)
	} else {
		t.stale = true
	}
}

// catchUp applies the stored Changes that now have no gap before them, and drops outdated ones.
func (t *tracker) catchUp() (changed bool) {
	for again := true; again && t.gone == nil; {
		again = false
		t.early = slices.DeleteFunc(t.early, func(c *mailbox.Change) bool {
			if c.Line != t.line || c.ModSeq <= t.modseq {
				return true
			}
			if c.Prev > t.modseq {
				return false
			}
			t.apply(c, !c.Merged)
			again, changed = true, true
			return true
		})
	}
	if len(t.early) == 0 {
		t.early = nil
	}
	return changed
}

// apply brings the tracker to c.ModSeq. There must be no gap: Prev <= modseq < ModSeq. c is exact
// if it is a single transaction, so that c.ModSeq is also the ModSeq of each of its messages.
func (t *tracker) apply(c *mailbox.Change, exact bool) {
	before, highest := t.modseq, t.index.Highest()
	var revived imap.UIDSet
	for _, r := range c.Added {
		for u := uint64(r.Start); u <= uint64(r.Stop); u++ {
			switch uid := imap.UID(u); {
			case uid > t.index.Highest():
				t.index.Add(uid)
			case !t.index.Contains(uid):
				uidset.Add(&revived, uid)
			}
		}
	}
	t.checkRevived(revived)
	for i := range c.Flags {
		t.learnKeywords(c.Flags[i].Flags.KeywordList())
	}
	if t.hasSurplusKeywords() {
		t.needSnapshot = true
		t.scheduleRepair(minPause)
	}
	t.unseen.flagged(c.Flags, &t.index)
	if t.cache != nil {
		t.cache.apply(c, exact, &t.index)
	}
	t.remove(c.Expunged, before)
	if t.ahead != nil {
		t.ahead = uidset.Subtract(t.ahead, c.Expunged)
	}
	t.counts = c.Counts
	t.unseen.counted(c.Counts.Unseen)
	t.modseq = c.ModSeq
	t.log.append(c, exact, highest, t.views, t.guests)
	switch {
	case c.Counts.Messages > t.index.Len()+uidset.Count(t.ahead), c.Counts.UIDNext > 0 && c.Counts.Messages < t.index.Len():
		// The Change lacks a new message or an expunge, and later Changes will not contain it. So
		// request a Snapshot, and do not call Saw: it would mark the UID of a new message as known.
		t.needSnapshot = true
		t.scheduleRepair(0)
	case c.Counts.UIDNext > 0:
		t.index.Saw(c.Counts.UIDNext - 1)
	}
}

// checkRevived schedules a Snapshot to check messages that were expunged but seem to exist again.
// With a backend this is no fault: it may report an expunge too early, and the answer to
// an earlier request may then still contain the message.
func (t *tracker) checkRevived(uids imap.UIDSet) {
	if len(uids) > 0 {
		t.revived = uidset.Merge(slices.Concat(t.revived, uids))
		t.scheduleRepair(0)
	}
}

// remove removes the UIDs of set from the Index and makes them pending in each View that was told
// of them. It returns the UIDs that the Index had.
func (t *tracker) remove(set imap.UIDSet, modSeqBefore mailbox.ModSeq) (removed []imap.UID) {
	for _, r := range set {
		removed = slices.AppendSeq(removed, t.index.Range(r.Start, r.Stop))
	}
	for _, uid := range removed {
		t.index.Remove(uid)
		t.unseen.expunged(uid)
	}
	for _, v := range t.views {
		if len(removed) > 0 && removed[0] <= v.numbers.Told() && !v.numbers.HasPending() {
			v.beforePending = modSeqBefore
		}
		for _, uid := range removed {
			v.numbers.Expunged(uid)
		}
	}
	return removed
}

// expunge removes messages that are gone for good, before the Change arrives that reports this.
func (t *tracker) expunge(uids imap.UIDSet) {
	gone := &mailbox.Change{Expunged: uids}
	if t.cache != nil {
		t.cache.apply(gone, true, &t.index)
	}
	removed := t.remove(uids, t.modseq) // none if the Change has come first
	t.ahead = uidset.Merge(slices.Concat(t.ahead, uidset.Of(removed...)))
}

// hasSurplusKeywords reports whether the store must have forgotten some keywords, which causes no event.
func (t *tracker) hasSurplusKeywords() bool {
	limit := t.set.MaxKeywords
	if limit == 0 {
		return false
	}
	if t.listed > limit { // a backend, or a mailbox from before a lower limit
		limit = 2 * t.listed
	}
	return len(t.keywords) > limit
}

// maxKeywords is the highest value of store.max_keywords. It bounds a tracker without Views, which reads
// no Snapshot.
const maxKeywords = 10_000

// learnKeywords adds keywords that are new to the mailbox. Beyond maxKeywords it drops the oldest.
func (t *tracker) learnKeywords(words []string) {
	for _, k := range words {
		if !slices.ContainsFunc(t.keywords, func(have string) bool { return strings.EqualFold(have, k) }) {
			t.keywords = append(t.keywords, k)
			t.learned++
		}
	}
	t.keywords = t.keywords[max(len(t.keywords)-maxKeywords, 0):]
}

// attach adds a View for w and, unless it is zero, for a guest. The caller must have acquired t;
// closing the View releases t.
func (t *tracker) attach(w Watcher, guest mailbox.AccountID) *View {
	t.mu.Lock()
	defer t.mu.Unlock()
	v := &View{t: t, watcher: w, flagsTold: t.modseq}
	if len(t.views) == 0 {
		t.log.reset(t.modseq)
	}
	t.views = append(slices.Clip(t.views), v)
	if !guest.IsZero() {
		if t.guests == nil {
			t.guests = make(map[*View]mailbox.AccountID)
		}
		t.guests[v] = guest
	}
	t.set.counters.views.Add(1)
	if t.behind() {
		t.scheduleRepair(t.set.GapWait)
	}
	return v
}

// detach removes v and reports whether it was attached.
func (t *tracker) detach(v *View) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.Index(t.views, v)
	if i < 0 {
		return false
	}
	t.views = slices.Delete(slices.Clone(t.views), i, i+1)
	delete(t.guests, v)
	if len(t.guests) == 0 {
		t.guests = nil
	}
	t.set.counters.views.Add(-1)
	if len(t.views) == 0 {
		t.views = nil
		t.log.reset(t.modseq)
	}
	return true
}

// memory returns the memory of t in bytes. The result idle is the memory of the whole tracker, and
// cache is the memory of the flag cache alone. The result ok is false if t has ended or was never
// loaded, and so need not be kept.
func (t *tracker) memory() (idle, cache int64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	cache = t.cache.bytes()
	return int64(unsafe.Sizeof(*t)) + listenerBytes + int64(t.index.Bytes()) + cache, cache, t.gone == nil && t.loaded
}

// listenerBytes is the memory that a tracker takes in the bus and in the Set's map, measured by
// BenchmarkMemory.
const listenerBytes = 300

// dropCache frees the flag cache.
func (t *tracker) dropCache() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cache = nil
}
