package msn

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/emersion/go-imap/v2"
)

// A View maps UIDs to the sequence numbers that one client has been told. Its methods take the
// Index of the mailbox, always the same one, in its current state.
//
// Invariant: the client counts the live UIDs up to the field told, and the pending UIDs: expunged
// messages of whose expunge the client was not told yet. Code that changes the Index keeps the
// invariant by two rules. Every UID removed from the Index is passed to Expunged of every View, in
// the same critical section. Every UID added is above Index.Highest. So sequence numbers change
// only in TakeExpunges and Raise, which are called when the client is told of changes.
//
// The zero value is a client that has been told nothing.
type View struct {
	told    imap.UID // highest UID told
	pending *Index   // UIDs that were expunged but that the client still counts; nil if there are none
}

// empty is an Index that never changes.
var empty Index

// gone returns the pending UIDs, for reading.
func (v *View) gone() *Index { return cmp.Or(v.pending, &empty) }

// Told returns the highest UID that the client may know. The message with this UID may already be
// expunged.
func (v *View) Told() imap.UID { return v.told }

// Count returns the number of messages that the client counts.
func (v *View) Count(x *Index) uint32 { return x.Rank(v.told) + v.gone().Len() }

// HasPending reports whether the client has to be told of expunges.
func (v *View) HasPending() bool { return v.pending != nil }

// Expunged records that uid was removed from the Index. If the client was not told of this message
// yet, it never learns of it.
func (v *View) Expunged(uid imap.UID) {
	if uid == 0 || uid > v.told {
		return
	}
	if v.pending == nil {
		v.pending = new(Index)
	}
	v.pending.Add(uid)
}

// Number returns the sequence number of uid, and whether the client counts this message. An
// expunged message keeps its number until the client is told of the expunge. A message that the
// client was not told of has no number yet.
func (v *View) Number(x *Index, uid imap.UID) (n uint32, ok bool) {
	if uid > v.told || !x.Contains(uid) && !v.gone().Contains(uid) {
		return 0, false
	}
	return x.Rank(uid) + v.gone().Rank(uid), true
}

// UID returns the UID of message n, whether it is still live, and whether the client counts at
// least n messages.
func (v *View) UID(x *Index, n uint32) (uid imap.UID, live, ok bool) {
	if n == 0 || n > v.Count(x) {
		return 0, false, false
	}
	// k is the number of pending UIDs with a number below n.
	k := sort.Search(int(v.gone().Len()), func(i int) bool {
		uid, _ := v.pending.UID(uint32(i) + 1)
		return x.Rank(uid)+uint32(i)+1 >= n
	})
	if uid, ok := v.gone().UID(uint32(k) + 1); ok && x.Rank(uid)+uint32(k)+1 == n {
		return uid, false, true
	}
	uid, ok = x.UID(n - uint32(k))
	return uid, true, ok
}

// Raise marks the whole Index as told, up to the highest UID ever seen. So the client never learns
// of messages that were added and expunged in between. Raise returns the number of messages that
// the client counts from now on, and whether it has increased: then the client must be sent EXISTS.
func (v *View) Raise(x *Index) (exists uint32, changed bool) {
	before := v.Count(x)
	v.told = max(v.told, x.Highest())
	exists = v.Count(x)
	return exists, exists > before
}

// Expunges are expunged messages that a client must be told about.
type Expunges struct {
	UIDs imap.UIDSet // for VANISHED (RFC 7162 §3.2.10), ascending
	seqs imap.SeqSet // their numbers before the first EXPUNGE, ascending
}

// Numbers yields the numbers for EXPUNGE (RFC 9051 §7.5.1), highest first. In this order, no
// EXPUNGE changes the number of a later one.
func (e Expunges) Numbers() iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for _, span := range slices.Backward(e.seqs) {
			for n := span.Stop; n >= span.Start; n-- {
				if !yield(n) {
					return
				}
			}
		}
	}
}

// TakeExpunges returns the pending expunges and marks them as told.
func (v *View) TakeExpunges(x *Index) Expunges {
	e := Expunges{UIDs: v.gone().AppendRuns(nil, 1, math.MaxUint32)}
	var before uint32 // pending UIDs before the run
	for _, run := range e.UIDs {
		// A run contains no live UIDs, so its numbers are consecutive, too.
		n := uint32(run.Stop - run.Start)
		first := x.Rank(run.Start) + before + 1
		e.seqs = append(e.seqs, imap.SeqRange{Start: first, Stop: first + n})
		before += n + 1
	}
	v.pending = nil
	return e
}

// TakeExpungesOf is TakeExpunges for the messages among uids, which must be static, ascending and
// disjoint. The others stay pending.
func (v *View) TakeExpungesOf(x *Index, uids imap.UIDSet) Expunges {
	pending := v.gone()
	var e Expunges
	for _, r := range uids {
		e.UIDs = pending.AppendRuns(e.UIDs, r.Start, r.Stop)
	}
	for _, run := range e.UIDs {
		first := x.Rank(run.Start) + pending.Rank(run.Start)
		e.seqs = append(e.seqs, imap.SeqRange{Start: first, Stop: first + uint32(run.Stop-run.Start)})
	}
	v.pending = nil
	for uid := range pending.Range(1, math.MaxUint32) {
		if !e.UIDs.Contains(uid) {
			v.Expunged(uid)
		}
	}
	return e
}
