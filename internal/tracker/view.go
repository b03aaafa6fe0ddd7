package tracker

import (
	"context"
	"errors"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/msn"
)

// ErrNumber is returned if a command names a sequence number higher than the number of messages
// that the client counts. The response is BAD (RFC 9051 §9, seq-number).
var ErrNumber = errors.New("no message with that number")

// A View is the state of a mailbox that one session has told its client. Its methods may be called
// from any goroutine. But the client must receive their results in the order of the calls, so one
// goroutine at a time should serve the session.
type View struct {
	t       *tracker
	watcher Watcher

	// Guarded by t.mu.
	numbers       msn.View
	beforePending mailbox.ModSeq // ModSeq before the first pending expunge
	flagsTold     mailbox.ModSeq // all flag changes up to here have been told
	keywords      int            // t.learned when the keywords were last told
	transient     *transient     // nil while empty
	storing       bool           // from BeginStore until the next Flush
}

// transient is the part of a View that is usually empty. It is allocated when needed, which saves
// memory in idle sessions.
type transient struct {
	suppressed  []modSeqRange  // this session's Changes after flagsTold whose flags Flush does not tell
	rest        imap.UIDSet    // messages whose flags did not fit into the last portion of Flush
	until       mailbox.ModSeq // value for flagsTold when the flags of rest have been told
	sessionUIDs imap.UIDSet    // messages that this session has added or expunged since the last Flush
}

// needTransient returns v.transient. It allocates it if necessary.
func (v *View) needTransient() *transient {
	if v.transient == nil {
		v.transient = new(transient)
	}
	return v.transient
}

// freeTransient frees v.transient if it is empty.
func (v *View) freeTransient() {
	if n := v.transient; len(n.suppressed) == 0 && len(n.rest) == 0 && len(n.sessionUIDs) == 0 {
		v.transient = nil
	}
}

// Close ends the View. Closing it again does nothing.
func (v *View) Close() {
	if v.t.detach(v) {
		v.t.set.release(v.t)
	}
}

// Selected is the data that SELECT and EXAMINE report (RFC 9051 §6.3.2).
type Selected struct {
	UIDValidity uint32
	UIDNext     imap.UID
	Messages    uint32
	FirstUnseen uint32 // sequence number; 0 if all messages are seen or the number is unknown
	ModSeq      mailbox.ModSeq
	Keywords    []string // read-only
	Recent      imap.UID // messages from this UID on are recent, and no session has claimed them
	Counts      mailbox.Counts
}

// Select starts the session. It marks the whole current state as told.
func (v *View) Select() Selected {
	t := v.t
	t.mu.Lock()
	defer t.mu.Unlock()
	v.numbers = msn.View{}
	n, _ := v.numbers.Raise(&t.index)
	v.flagsTold, v.keywords, v.transient = t.modseq, t.learned, nil
	s := Selected{
		UIDValidity: t.uidValidity,
		UIDNext:     t.index.Highest() + 1,
		Messages:    n,
		ModSeq:      t.modseq,
		Keywords:    slices.Clip(t.keywords),
		Recent:      t.recentFrom,
		Counts:      t.counts,
	}
	if !t.unseen.lowerBound && t.unseen.uid > 0 && !v.hasPrivateSeen() {
		s.FirstUnseen, _ = v.numbers.Number(&t.index, t.unseen.uid)
	}
	return s
}

// Unclaimed reports whether ClaimRecent would ask the store, which takes a transaction.
func (v *View) Unclaimed() bool {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return v.unclaimed()
}

func (v *View) unclaimed() bool {
	from, told := v.t.recentFrom, v.numbers.Told()
	return from > 0 && from <= told && v.t.index.Rank(told) > v.t.index.Rank(from-1)
}

// ClaimRecent claims for this session all recent messages that the client was told of, and returns
// their UIDs as a range (RFC 3501 §2.3.2). The range includes messages that were expunged in the
// meantime.
func (v *View) ClaimRecent(ctx context.Context) (imap.UIDSet, error) {
	t := v.t
	t.mu.Lock()
	if !v.unclaimed() {
		t.mu.Unlock()
		return nil, nil
	}
	from, told := t.recentFrom, v.numbers.Told()
	t.recentFrom = told + 1 // no other session of this node will claim them
	t.mu.Unlock()

	first, err := t.set.Store.ClaimRecent(ctx, t.box, told+1)
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil {
		if t.recentFrom == told+1 {
			t.recentFrom = from
		}
		return nil, err
	}
	// The variable first is the store's answer. If it is lower than from, an earlier claim of this
	// node has not reached the store yet: this session gets its messages too, and the earlier claim
	// will get none.
	if first > told {
		return nil, nil
	}
	return imap.UIDSet{{Start: first, Stop: told}}, nil
}

// NewKeywords returns all keywords of the mailbox if any of them is new to the client, and marks
// them as told. Otherwise it returns nil.
func (v *View) NewKeywords() []string {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return v.newKeywords()
}

func (v *View) newKeywords() []string {
	if v.keywords == v.t.learned {
		return nil
	}
	v.keywords = v.t.learned
	return slices.Clip(v.t.keywords)
}

// Resolved is the messages that a command names.
type Resolved struct {
	UIDs  imap.UIDSet // live messages: static, ascending
	Count uint32      // number of live messages
	Gone  imap.UIDSet // expunged messages that the client still counts
}

// Resolve returns the messages with the sequence numbers in set. `*` is the last message that the
// client was told of. If set contains a number that the client cannot know, the error is ErrNumber,
// and the result has the other messages.
func (v *View) Resolve(set imap.SeqSet) (Resolved, error) {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	sel := v.numbers.Resolve(&v.t.index, set)
	if sel.Beyond {
		return resolved(sel), ErrNumber
	}
	return resolved(sel), nil
}

// ResolveUIDs returns the messages with the UIDs in set. UIDs that do not exist, or that the client
// was not told of, are ignored. The caller must replace a saved search result ($) by its UIDs
// first.
func (v *View) ResolveUIDs(set imap.UIDSet) Resolved {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return resolved(v.numbers.ResolveUIDs(&v.t.index, set))
}

// Ranges returns UID ranges that contain all messages of set, and no other message that the client
// was told of. The result has no more ranges than set, so Ranges is cheap even in a large mailbox
// with many gaps.
func (v *View) Ranges(set imap.NumSet) (uids imap.UIDSet) {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	switch set := set.(type) {
	case imap.SeqSet:
		uids, _ = v.numbers.Reach(&v.t.index, set)
	case imap.UIDSet:
		uids = v.numbers.ReachUIDs(&v.t.index, set)
	}
	return uids
}

func resolved(sel msn.Selection) Resolved {
	return Resolved{UIDs: sel.Live, Count: uidset.Count(sel.Live), Gone: sel.Gone}
}

// Number returns the sequence number of uid, and whether the client counts this message.
func (v *View) Number(uid imap.UID) (uint32, bool) {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return v.numbers.Number(&v.t.index, uid)
}

// Numbers appends the sequence number of each of uids to dst, or 0 for messages that the client
// does not count. It releases the lock from time to time, so that other sessions need not wait.
// This is safe, because only Flush and Select change the numbers.
func (v *View) Numbers(uids []imap.UID, dst []uint32) []uint32 {
	for few := range slices.Chunk(uids, 1024) {
		v.t.mu.Lock()
		for _, uid := range few {
			n, _ := v.numbers.Number(&v.t.index, uid)
			dst = append(dst, n)
		}
		v.t.mu.Unlock()
	}
	return dst
}

// Told returns the number of messages that the client counts, and the UID of the last one. Both are
// 0 if there is none.
func (v *View) Told() (count uint32, last imap.UID) {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	count = v.numbers.Count(&v.t.index)
	last, _, _ = v.numbers.UID(&v.t.index, count)
	return count, last
}

// Untold returns the live messages that the client was not told of yet.
func (v *View) Untold() imap.UIDSet {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	told, last := v.numbers.Told(), v.t.index.Max()
	if told >= last {
		return nil
	}
	return v.t.index.AppendRuns(nil, told+1, last)
}

// HasDeleted reports whether a message has \Deleted, by the counts of the last Change. Call Sync
// first to include changes that are still on their way from other nodes.
func (v *View) HasDeleted() bool {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return v.t.counts.Deleted > 0 || v.t.gone != nil // the counts of a mailbox that has ended mean nothing
}

// ModSeq returns the ModSeq up to which the tracker has all changes.
func (v *View) ModSeq() mailbox.ModSeq {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return v.t.modseq
}

// Tellable returns the highest ModSeq that may be sent as HIGHESTMODSEQ now. The result is lower
// than the ModSeq of each expunge and flag change that the client was not told of (RFC 7162 §3.2).
func (v *View) Tellable() mailbox.ModSeq {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	m := v.t.modseq
	if v.numbers.HasPending() {
		m = min(m, v.beforePending)
	}
	if v.flagNews() {
		m = min(m, v.flagsTold)
	}
	return m
}

// Reach waits until the tracker has all changes up to m. It reads missing changes from the store
// immediately.
func (v *View) Reach(ctx context.Context, m mailbox.ModSeq) error {
	v.t.mu.Lock()
	reached := v.t.modseq >= m || v.t.gone != nil
	err, line := v.t.gone, v.t.line
	v.t.mu.Unlock()
	if reached {
		return err
	}
	return v.t.reach(ctx, line, m)
}

// Refresh brings the tracker to the store's current state.
func (v *View) Refresh(ctx context.Context) error {
	v.t.markStale()
	return v.t.reach(ctx, 0, 0)
}

// Sync waits until the tracker has all changes that the store has committed before the call. Unlike
// Refresh, it expects that nothing is missing, and then does not count as a repair.
func (v *View) Sync(ctx context.Context) error {
	c, ok, err := v.t.set.Store.ChangesSince(ctx, v.t.box, v.ModSeq())
	if err != nil {
		return err
	}
	if !ok || v.t.otherLine(c) {
		return v.Refresh(ctx)
	}
	return v.Reach(ctx, c.ModSeq)
}

// ReachChange waits until the tracker has c, a Change made by a command of this session. If the
// tracker has another Line than c, it asks the store for its current Line. If this is not c's Line
// either, ReachChange does not wait for c: with a backend, c may come from a node that is no
// longer, or not yet, the owner. The client then learns of c as of any other change.
//
// If the ModSeq of c is 0, the store does not know it yet. Then c has only expunged messages, which
// the tracker removes immediately, and ReachChange waits for the changes up to its Prev. If such a
// Change is Truncated, ReachChange reads all changes from the store.
func (v *View) ReachChange(ctx context.Context, c *mailbox.Change) error {
	v.t.mu.Lock()
	if !c.Merged && len(c.Added)+len(c.Expunged) > 0 {
		ours := &v.needTransient().sessionUIDs
		*ours = uidset.Merge(slices.Concat(*ours, c.Added, c.Expunged))
	}
	if changeform.LacksModSeq(c) {
		v.t.expunge(c.Expunged)
		v.t.unlockAndNotify(true)
		switch {
		case changeform.IsUnknownChanges(c):
			return v.Refresh(ctx)
		case changeform.LacksPrev(c):
			return nil
		}
		return v.Reach(ctx, c.Prev)
	}
	same := c.Line == v.t.line
	v.t.needSnapshot = v.t.needSnapshot || !same
	v.t.mu.Unlock()
	if same {
		return v.Reach(ctx, c.ModSeq)
	}
	return v.t.reach(ctx, c.Line, c.ModSeq)
}

// maxSuppressed is the largest number of Changes that a View remembers after Suppress. The client
// is told the flags of further Changes, which does no harm.
const maxSuppressed = 1024

// BeginStore announces Changes that the session will pass to Suppress. Until the next Flush, the
// tracker keeps more flag changes in memory, because the store cannot tell whose they are.
func (v *View) BeginStore() {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	v.storing = true
}

// SuppressChange is Suppress for a Change that may combine several transactions. Cyrus makes one
// for each message of a STORE.
func (v *View) SuppressChange(c *mailbox.Change) {
	v.suppress(modSeqRange{prev: c.Prev, last: c.ModSeq})
}

// A modSeqRange has the transactions after prev, up to last.
type modSeqRange struct{ prev, last mailbox.ModSeq }

func (v *View) suppress(r modSeqRange) {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	isNext := r.prev > 0 && r.prev == v.flagsTold && r.last <= v.t.modseq
	switch {
	case r.last <= v.flagsTold:
	case isNext:
		v.raiseFlagsTold(r.last) // so the log need not keep all Changes of a large command
	case len(v.needTransient().suppressed) < maxSuppressed:
		v.transient.suppressed = append(v.transient.suppressed, r)
	}
}

// TellAgain makes Flush tell all flag changes from m on, also those that were suppressed or told
// before. It is called if the command that made the suppressed Changes has failed. If m is 0, there
// was no such Change, and TellAgain does nothing.
func (v *View) TellAgain(m mailbox.ModSeq) {
	if m == 0 {
		return
	}
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	v.flagsTold, v.transient = min(v.flagsTold, m-1), nil
}

// renumbered is called when the mailbox begins a new Line: any flags may have changed.
func (v *View) renumbered() { v.flagsTold, v.beforePending, v.transient = 0, 0, nil }

// A Moment is a state in the history of a mailbox. The zero Moment is before all changes.
type Moment struct {
	line   uint64
	modseq mailbox.ModSeq
}

// Now returns the Moment up to which the tracker has all changes.
func (v *View) Now() Moment {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return v.t.now()
}

func (t *tracker) now() Moment { return Moment{t.line, t.modseq} }

// ChangedSince returns the messages whose flags have changed after m, and the Moment up to which
// this result is complete. Unlike Flush, it also returns messages that this session has changed
// itself, and it marks nothing as told. The result may have further messages, but only messages
// that the client was told of.
func (v *View) ChangedSince(ctx context.Context, m Moment) (imap.UIDSet, Moment, error) {
	t := v.t
	t.mu.Lock()
	now, told := t.now(), v.numbers.Told()
	if m.line == now.line && m.modseq < t.log.from {
		t.mu.Unlock()
		uids, until, err := v.dirtyInStore(ctx, m.modseq, told)
		return uids, Moment{now.line, until}, err
	}
	defer t.mu.Unlock()
	if m.line != now.line {
		return t.index.AppendRuns(nil, 1, told), now, nil // the ModSeqs cannot be compared
	}
	var changed imap.UIDSet
	for _, e := range t.log.after(m.modseq) {
		for _, f := range e.flags {
			changed = append(changed, f.UIDs...)
		}
	}
	return t.live(changed, told), now, nil
}

// UIDValidity returns the mailbox's UIDVALIDITY, which stays the same for the life of the View.
// With the mailbox's ID and a UID it names one message for ever.
func (v *View) UIDValidity() uint32 {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return v.t.uidValidity
}
