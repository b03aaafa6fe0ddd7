package imapclient

import (
	"iter"
	"strconv"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// rangeSize is the memory taken by one range, in octets.
const rangeSize = 8

// ranges reads a set of UIDs and keeps its order. If the set takes too much memory, ranges skips
// the rest of the set and returns false.
func (r *reader) ranges() (set imap.UIDSet, whole bool) {
	whole = true
	for r.err == nil {
		u := imap.UIDRange{Start: r.uid()}
		u.Stop = u.Start
		if r.accept(':') {
			u.Stop = r.uid()
			if u.Stop < u.Start {
				u.Start, u.Stop = u.Stop, u.Start
			}
		}
		whole = whole && r.reserve(rangeSize)
		if whole {
			set = append(set, u)
		}
		if !r.accept(',') {
			break
		}
	}
	return set, whole
}

// uids is like ranges, but sorts and merges the set.
func (r *reader) uids() (imap.UIDSet, bool) {
	set, whole := r.ranges()
	return uidset.Merge(set), whole
}

// Pieces splits a set without "*" into sets whose text has at most size octets, because servers may
// limit lines to 8,192 octets (RFC 7162 §4). It never splits a range.
func Pieces(set imap.UIDSet, size int) iter.Seq[imap.UIDSet] {
	return func(yield func(imap.UIDSet) bool) {
		var digits [10]byte
		from, length := 0, 0
		for i, u := range set {
			n := len(strconv.AppendUint(digits[:0], uint64(u.Start), 10)) + 1
			if u.Stop != u.Start {
				n += len(strconv.AppendUint(digits[:0], uint64(u.Stop), 10)) + 1
			}
			if length > 0 && length+n > size {
				if !yield(set[from:i]) {
					return
				}
				from, length = i, 0
			}
			length += n
		}
		if from < len(set) {
			yield(set[from:])
		}
	}
}
