// Package uidset computes with sets of UIDs, and encodes them. As in a mailbox.Change, sets are
// static (no "*"), ascending and disjoint. Unless a comment says otherwise, results share no memory
// with the arguments.
package uidset

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"
)

// Intersect returns the UIDs that are in a and in b.
func Intersect(a, b imap.UIDSet) imap.UIDSet {
	var both imap.UIDSet
	for len(a) > 0 && len(b) > 0 {
		lo, hi := max(a[0].Start, b[0].Start), min(a[0].Stop, b[0].Stop)
		if lo <= hi {
			both = append(both, imap.UIDRange{Start: lo, Stop: hi})
		}
		if a[0].Stop < b[0].Stop {
			a = a[1:]
		} else {
			b = b[1:]
		}
	}
	return both
}

// Subtract returns the UIDs that are in a but not in b.
func Subtract(a, b imap.UIDSet) imap.UIDSet {
	var rest imap.UIDSet
	for _, r := range a {
		for len(b) > 0 && b[0].Stop < r.Start {
			b = b[1:]
		}
		start, open := r.Start, true
		for i := 0; i < len(b) && b[i].Start <= r.Stop; i++ {
			if b[i].Start > start {
				rest = append(rest, imap.UIDRange{Start: start, Stop: b[i].Start - 1})
			}
			if b[i].Stop >= r.Stop {
				open = false
				break
			}
			start = b[i].Stop + 1
		}
		if open {
			rest = append(rest, imap.UIDRange{Start: start, Stop: r.Stop})
		}
	}
	return rest
}

// Overlap reports whether a and b have a UID in common.
func Overlap(a, b imap.UIDSet) bool {
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0].Stop < b[0].Start:
			a = a[1:]
		case b[0].Stop < a[0].Start:
			b = b[1:]
		default:
			return true
		}
	}
	return false
}

// Count returns the number of UIDs in a set.
func Count(set imap.UIDSet) (n uint32) {
	for _, r := range set {
		n += uint32(r.Stop-r.Start) + 1
	}
	return n
}

// Add adds a UID that is higher than all in the set.
func Add(set *imap.UIDSet, uid imap.UID) {
	if n := len(*set); n > 0 && (*set)[n-1].Stop+1 == uid {
		(*set)[n-1].Stop = uid
		return
	}
	*set = append(*set, imap.UIDRange{Start: uid, Stop: uid})
}

// Of returns the set of the given UIDs, which may be in any order.
func Of(uids ...imap.UID) (set imap.UIDSet) {
	if !slices.IsSorted(uids) {
		uids = slices.Sorted(slices.Values(uids))
	}
	for _, uid := range uids {
		if n := len(set); n == 0 || set[n-1].Stop != uid {
			Add(&set, uid)
		}
	}
	return set
}

// Merge turns ranges in any order into a set with as few ranges as possible, in place.
func Merge(set imap.UIDSet) imap.UIDSet {
	apart := func(a, b imap.UIDRange) bool { return b.Start > a.Stop && b.Start-a.Stop > 1 }
	i := 1
	for i < len(set) && apart(set[i-1], set[i]) {
		i++
	}
	if i >= len(set) {
		return set
	}
	slices.SortFunc(set, func(a, b imap.UIDRange) int { return cmp.Compare(a.Start, b.Start) })
	merged := set[:1]
	for _, r := range set[1:] {
		if last := &merged[len(merged)-1]; apart(*last, r) {
			merged = append(merged, r)
		} else {
			last.Stop = max(last.Stop, r.Stop)
		}
	}
	return merged
}

// Static returns a client's set with "*" replaced by the highest possible UID. Use it only if the
// messages in the set need not exist. Otherwise "*" means the last message in the mailbox.
func Static(set imap.UIDSet) imap.UIDSet {
	out := slices.Clone(set)
	for i, r := range out {
		if r.Start == 0 {
			r.Start = math.MaxUint32
		}
		if r.Stop == 0 {
			r.Stop = math.MaxUint32
		}
		out[i] = imap.UIDRange{Start: min(r.Start, r.Stop), Stop: max(r.Start, r.Stop)}
	}
	return Merge(out)
}

// Above returns the part of a set above a UID. It may share memory with the set.
func Above(set imap.UIDSet, uid imap.UID) imap.UIDSet {
	for len(set) > 0 && set[0].Stop <= uid {
		set = set[1:]
	}
	if len(set) > 0 && set[0].Start <= uid {
		set = slices.Clone(set)
		set[0].Start = uid + 1
	}
	return set
}

// List returns the UIDs of a static set. The set should contain only UIDs that exist: a set like
// 1:4294967295 would need too much memory.
func List(set imap.UIDSet) []imap.UID {
	uids := make([]imap.UID, 0, Count(set))
	for _, r := range set {
		for uid := r.Start; ; uid++ {
			uids = append(uids, uid)
			if uid >= r.Stop {
				break
			}
		}
	}
	return uids
}

// Chunks splits a set into sets of at most n UIDs; n must not be 0. The set should contain only
// UIDs that exist: a set like 1:4294967295 would give too many chunks.
func Chunks(set imap.UIDSet, n uint32) iter.Seq[imap.UIDSet] {
	return func(yield func(imap.UIDSet) bool) {
		var chunk imap.UIDSet
		room := n
		for _, r := range set {
			for r.Start <= r.Stop {
				size := min(uint32(r.Stop-r.Start)+1, room)
				chunk = append(chunk, imap.UIDRange{Start: r.Start, Stop: r.Start + imap.UID(size) - 1})
				if room -= size; room == 0 {
					if !yield(chunk) {
						return
					}
					chunk, room = nil, n
				}
				if r.Start+imap.UID(size) < r.Start { // the last possible UID
					break
				}
				r.Start += imap.UID(size)
			}
		}
		if len(chunk) > 0 {
			yield(chunk)
		}
	}
}
