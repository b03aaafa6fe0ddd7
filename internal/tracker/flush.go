package tracker

import (
	"cmp"
	"context"
	"slices"
	"sort"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/msn"
)

// An Update is a portion of the changes that a client must be told, in the order of the fields
// (promise P1 in docs/internals/architecture.md).
type Update struct {
	Gone          error          // why the mailbox cannot be followed any more: send only BYE
	Expunged      []uint32       // sequence numbers for EXPUNGE, in the order to send them: descending
	Vanished      imap.UIDSet    // the same messages for VANISHED (RFC 7162 §3.2.10)
	Exists        uint32         // number of messages that the client counts afterwards
	ExistsChanged bool           // EXISTS must be sent
	Added         imap.UIDSet    // new messages that other sessions have added
	ByOthers      bool           // another session has added or expunged one of these messages
	Keywords      []string       // all keywords for FLAGS and PERMANENTFLAGS; nil if none is new
	Flags         []FlagRow      // current flags of the messages whose flags have changed
	ModSeq        mailbox.ModSeq // all flag changes up to here have been told
	More          bool           // there are more changes to tell: call Flush again
}

// Flush fills u with the next portion of changes for the client, and marks them as told. The
// portion has the flags of at most limit messages. If expunges is false, expunges are withheld (RFC
// 9051 §7.5.1). After an error, nothing is marked as told. The memory of u is reused.
func (v *View) Flush(ctx context.Context, expunges bool, limit int, u *Update) error {
	*u = Update{Expunged: u.Expunged[:0], Flags: u.Flags[:0]}
	if err := v.gatherFlags(ctx, limit, u); err != nil {
		return err
	}
	t := v.t
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.gone != nil {
		*u = Update{Gone: t.gone}
		return nil
	}
	v.flushNumbers(expunges, u)
	u.Flags = v.number(u.Flags, 0)
	u.Keywords = v.newKeywords()
	u.ModSeq = v.flagsTold
	u.More = v.news(expunges)
	return nil
}

// FlushNumbers is like Flush, but leaves out changes of flags and keywords. A later Flush reports
// them. FlushNumbers never reads the store.
func (v *View) FlushNumbers(expunges bool, u *Update) {
	*u = Update{Expunged: u.Expunged[:0], Flags: u.Flags[:0]}
	t := v.t
	t.mu.Lock()
	defer t.mu.Unlock()
	u.Gone = t.gone
	if u.Gone == nil {
		v.flushNumbers(expunges, u)
	}
}

// FlushExpunges is like Flush, but reports only the expunges among uids, which must be static and
// ascending. It never reads the store.
func (v *View) FlushExpunges(uids imap.UIDSet, u *Update) {
	*u = Update{Expunged: u.Expunged[:0], Flags: u.Flags[:0]}
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	if v.t.gone != nil {
		return
	}
	e := v.numbers.TakeExpungesOf(&v.t.index, uids)
	u.Vanished = e.UIDs
	u.Expunged = slices.AppendSeq(u.Expunged, e.Numbers())
	if !v.numbers.HasPending() {
		v.beforePending = 0
	}
}

// flushNumbers is the part of Flush that changes sequence numbers.
func (v *View) flushNumbers(expunges bool, u *Update) {
	if expunges && v.numbers.HasPending() {
		e := v.numbers.TakeExpunges(&v.t.index)
		u.Vanished = e.UIDs
		u.Expunged = slices.AppendSeq(u.Expunged, e.Numbers())
		v.beforePending = 0
	}
	told := v.numbers.Told()
	u.Exists, u.ExistsChanged = v.numbers.Raise(&v.t.index)
	v.findOthers(u, told)
	v.storing = false
}

// findOthers sets u.Added and u.ByOthers. Messages with a UID above toldBefore are new. findOthers
// also clears sessionUIDs, because the client is told of these messages now.
func (v *View) findOthers(u *Update, toldBefore imap.UID) {
	var ours imap.UIDSet
	if v.transient != nil {
		ours, v.transient.sessionUIDs = v.transient.sessionUIDs, nil
		v.freeTransient()
	}
	if u.ExistsChanged {
		u.Added = uidset.Subtract(v.t.index.AppendRuns(nil, toldBefore+1, v.numbers.Told()), ours)
	}
	u.ByOthers = len(u.Added) > 0 || len(uidset.Subtract(u.Vanished, ours)) > 0
}

// ExpungedHere reports whether the client still counts messages that its own session has expunged.
func (v *View) ExpungedHere() bool {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return v.transient != nil && len(v.transient.sessionUIDs) > 0 && v.transient.sessionUIDs[0].Start <= v.numbers.Told()
}

// HasExpunges reports whether the client still counts expunged messages.
func (v *View) HasExpunges() bool {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return v.numbers.HasPending()
}

// HasNews reports whether Flush with expunges would return any changes. It is cheap.
func (v *View) HasNews() bool {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return v.t.gone != nil || v.news(true)
}

// UntoldFlags returns the messages whose flags a later Flush may tell. It never reads the store.
func (v *View) UntoldFlags() imap.UIDSet {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	switch {
	case !v.flagNews():
		return nil
	case v.flagsTold < v.t.log.from:
		return upTo(v.numbers.Told())
	}
	return v.dirty()
}

// news reports whether there are changes to tell. It also marks flag changes as told if the client
// need not know them.
func (v *View) news(expunges bool) bool {
	t := v.t
	return expunges && v.numbers.HasPending() || t.index.Max() > v.numbers.Told() || v.keywords < t.learned || v.flagNews()
}

// flagNews reports whether there are flag changes to tell.
func (v *View) flagNews() bool {
	t := v.t
	switch {
	case v.transient != nil && len(v.transient.rest) > 0 || v.flagsTold < t.log.from:
		return true
	case v.flagsTold == t.modseq:
		return false
	}
	told := v.numbers.Told()
	for _, e := range t.log.after(v.flagsTold) {
		if !v.isSuppressed(e) && slices.ContainsFunc(e.flags, func(f mailbox.FlagChange) bool { return touches(v.seen(&e, f), told) }) {
			return true
		}
	}
	v.raiseFlagsTold(t.modseq)
	return false
}

// isSuppressed reports whether e is a Change that was passed to Suppress. The result is false if e
// also has earlier transactions, because other sessions may have changed flags in them.
func (v *View) isSuppressed(e flagEntry) bool {
	hasEntry := func(r modSeqRange) bool { return r.last == e.modseq && (e.exact || r.prev <= e.prev) }
	return v.transient != nil && slices.ContainsFunc(v.transient.suppressed, hasEntry)
}

// raiseFlagsTold marks all flag changes up to m as told.
func (v *View) raiseFlagsTold(m mailbox.ModSeq) {
	v.flagsTold = max(v.flagsTold, m)
	if v.transient == nil {
		return
	}
	v.transient.suppressed = slices.DeleteFunc(v.transient.suppressed, func(r modSeqRange) bool { return r.last <= v.flagsTold })
	v.freeTransient()
}

// gatherFlags appends to u.Flags the next portion of messages with changed flags, without sequence
// numbers, and marks the changes as told. This is the only part of Flush that may read the store.
func (v *View) gatherFlags(ctx context.Context, limit int, u *Update) error {
	t := v.t
	t.mu.Lock()
	if t.gone != nil || !v.flagNews() {
		t.mu.Unlock()
		return nil
	}
	var dirty imap.UIDSet
	until, line := t.modseq, t.line
	switch {
	case v.transient != nil && len(v.transient.rest) > 0:
		dirty, until = v.transient.rest, v.transient.until
	case v.flagsTold >= t.log.from:
		dirty = v.dirty()
	default:
		since, told := v.flagsTold, v.numbers.Told()
		t.mu.Unlock()
		var err error
		dirty, until, err = v.dirtyInStore(ctx, since, told)
		if err != nil {
			return err
		}
		t.mu.Lock()
	}
	portion, rest, next := t.split(dirty, max(limit, 1))
	unknown := portion
	if !v.hasPrivateSeen() {
		u.Flags, unknown = t.log.values(portion, v.flagsTold, &t.index, u.Flags)
	}
	t.mu.Unlock()

	if len(unknown) > 0 {
		var err error
		u.Flags, err = v.rows(ctx, unknown, u.Flags)
		if err != nil {
			return err
		}
		slices.SortFunc(u.Flags, byUID)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.line != line {
		return nil // the ModSeq in until belongs to the old Line
	}
	if len(rest) > 0 {
		rest[0].Start = next // not earlier: after an error, the portion must remain in the set
		v.needTransient().rest, v.transient.until = rest, until
		return nil
	}
	if v.transient != nil {
		v.transient.rest = nil
	}
	v.raiseFlagsTold(until)
	return nil
}

// dirty returns the messages with flag changes in the log, without the suppressed changes of this
// session.
func (v *View) dirty() imap.UIDSet {
	var changed imap.UIDSet
	for _, e := range v.t.log.after(v.flagsTold) {
		if v.isSuppressed(e) {
			continue
		}
		for _, f := range e.flags {
			changed = append(changed, v.seen(&e, f)...)
		}
	}
	return v.t.live(changed, v.numbers.Told())
}

// live returns the live messages up to the UID told in ranges of any order, which it overwrites.
func (t *tracker) live(ranges imap.UIDSet, told imap.UID) (set imap.UIDSet) {
	for _, r := range uidset.Merge(ranges) {
		set = t.index.AppendRuns(set, r.Start, min(r.Stop, told))
	}
	return set
}

// dirtyInStore returns the messages whose flags have changed in the store after the ModSeq since,
// up to the UID told. It also returns the ModSeq up to which the result is complete. If the store
// no longer knows the changes, the result has all messages up to the UID told.
func (v *View) dirtyInStore(ctx context.Context, since mailbox.ModSeq, told imap.UID) (imap.UIDSet, mailbox.ModSeq, error) {
	t := v.t
	c, ok, err := t.set.Store.ChangesSince(ctx, t.box, since)
	if err != nil {
		return nil, 0, err
	}
	if ok && t.otherLine(c) {
		err, ok = t.reach(ctx, 0, 0), false
		if err != nil {
			return nil, 0, err
		}
	}
	if !ok || c.Truncated {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.index.AppendRuns(nil, 1, told), t.modseq, nil
	}
	if err := t.reach(ctx, c.Line, c.ModSeq); err != nil {
		return nil, 0, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	var changed imap.UIDSet
	for _, f := range c.Flags {
		changed = append(changed, v.seen(new(flagEntry), f)...)
	}
	return t.live(changed, told), c.ModSeq, nil
}

// otherLine reports whether c has another Line than the tracker. If so, it requests a Snapshot.
func (t *tracker) otherLine(c *mailbox.Change) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.needSnapshot = t.needSnapshot || c.Line != t.line
	return c.Line != t.line
}

// split returns the first live UIDs of set, at most limit. The others begin at the UID next, in the
// first range of rest. rest is the end of set, since a copy for each portion would take quadratic time.
func (t *tracker) split(set imap.UIDSet, limit int) (portion, rest imap.UIDSet, next imap.UID) {
	for i, r := range set {
		before := t.index.Rank(r.Start - 1)
		if n := t.index.Rank(r.Stop) - before; n <= uint32(limit) {
			portion = t.index.AppendRuns(portion, r.Start, r.Stop)
			limit -= int(n)
			continue
		}
		next, _ = t.index.UID(before + uint32(limit) + 1) // the first UID beyond the limit
		portion = t.index.AppendRuns(portion, r.Start, next-1)
		return portion, set[i:], next
	}
	return portion, nil, 0
}

// values appends to rows the latest flags of the live messages in portion, ascending. It uses the
// log entries after m. It also returns the messages whose flags or exact ModSeqs the log does not
// have.
func (l *flagLog) values(portion imap.UIDSet, m mailbox.ModSeq, x *msn.Index, rows []FlagRow) ([]FlagRow, imap.UIDSet) {
	n := len(rows)
	for _, r := range portion {
		for uid := range x.Range(r.Start, r.Stop) {
			rows = append(rows, FlagRow{UID: uid})
		}
	}
	found := rows[n:]
	left := len(found)
	entries := l.entries
	if m >= l.from {
		entries = l.after(m)
	}
	for _, e := range slices.Backward(entries) {
		if left == 0 {
			break
		}
		for _, f := range e.flags {
			if !f.User.IsZero() {
				continue
			}
			for _, r := range rangesBetween(f.UIDs, found[0].UID, found[len(found)-1].UID) {
				i, _ := slices.BinarySearchFunc(found, FlagRow{UID: r.Start}, byUID)
				for ; i < len(found) && found[i].UID <= r.Stop; i++ {
					if found[i].ModSeq > 0 {
						continue
					}
					found[i].ModSeq, found[i].Flags = e.modseq, f.Flags
					if !e.exact {
						found[i].Number = inexact
					}
					left--
				}
			}
		}
	}
	var unknown imap.UIDSet
	rows = slices.DeleteFunc(rows, func(r FlagRow) bool {
		if r.ModSeq == 0 || r.Number == inexact {
			unknown.AddNum(r.UID)
			return true
		}
		return false
	})
	return rows, unknown
}

// rangesBetween returns the ranges of an ascending set that have a UID from first to last. A Change
// can have far more ranges than a portion.
func rangesBetween(set imap.UIDSet, first, last imap.UID) imap.UIDSet {
	begin := sort.Search(len(set), func(i int) bool { return set[i].Stop >= first })
	end := sort.Search(len(set), func(i int) bool { return set[i].Start > last })
	return set[begin:end]
}

// inexact marks a row whose ModSeq the log does not have exactly, so that the store must be read.
// The mark is in the field Number, which gets the sequence number only later.
const inexact = 1

func byUID(a, b FlagRow) int { return cmp.Compare(a.UID, b.UID) }
