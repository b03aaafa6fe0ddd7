package msn

import (
	"encoding/binary"
	"slices"
	"sort"

	"github.com/emersion/go-imap/v2"
)

// Limits for changing a segment between bitmap and list. The limits for the two directions are far
// apart, so that small changes to a mailbox do not convert a segment back and forth.
const (
	maxGap  = 2                 // most empty blocks that a bitmap spans to reach a new UID
	maxThin = maxSparse * 3 / 4 // most UIDs of a bitmap that becomes a list, and of two lists that are joined
	minList = maxSparse / 4     // a list with fewer UIDs is joined with a neighbour
)

// Add makes uid live and reports whether it was not live before. UIDs may be added in any order;
// ascending order takes the least time and memory. UID 0 is invalid and ignored.
func (x *Index) Add(uid imap.UID) bool {
	u := uint32(uid)
	i := x.find(u)
	if u == 0 || i >= 0 && x.segs[i].contains(u) {
		return false
	}
	var room uidBuffer
	x.Saw(uid)
	i = x.segmentFor(i, u)
	s := &x.segs[i]
	x.n++
	x.counts.add(i, 1)
	switch {
	case s.bitmap != nil:
		s.bitmap.add(u - s.base())
		s.n++
	case u > s.last && s.n > 0:
		s.list = binary.AppendUvarint(s.list, uint64(u-s.last))
		s.last = u
		s.n++
		x.shorten(i, int(s.n)-1)
	default:
		uids := s.uids(&room)
		at, _ := slices.BinarySearch(uids, u)
		s.set(slices.Insert(uids, at, u))
		x.shorten(i, int(s.n)/2)
	}
	return true
}

// AddRange makes the UIDs from lo to hi live. It takes time for each of them, so the caller must
// know that they exist.
func (x *Index) AddRange(lo, hi imap.UID) {
	for u := uint64(lo); u <= uint64(hi); u++ {
		x.Add(imap.UID(u))
	}
}

// Remove makes uid no longer live and reports whether it was live.
func (x *Index) Remove(uid imap.UID) bool {
	u := uint32(uid)
	i := x.find(u)
	if i < 0 || !x.segs[i].contains(u) {
		return false
	}
	var room uidBuffer
	s := &x.segs[i]
	x.n--
	x.counts.add(i, ^uint32(0))
	if s.n == 1 {
		x.deleteSegment(i)
		return true
	}
	if s.bitmap != nil {
		s.bitmap.remove(u - s.base())
		s.n--
		if s.n <= maxThin && s.bitmap.blocks()*blockBytes > 4*int(s.n) {
			s.set(s.uids(&room))
		}
	} else {
		uids := s.uids(&room)
		at, _ := slices.BinarySearch(uids, u)
		s.set(slices.Delete(uids, at, at+1))
	}
	x.join(i)
	return true
}

// A uidBuffer has room for the UIDs of a list and one more UID. With this buffer on the stack, a
// change to a list allocates memory only for the new list.
type uidBuffer [maxSparse + 1]uint32

// uids returns the UIDs of a segment that is a list, or of a bitmap that is about to become a list.
func (s *segment) uids(room *uidBuffer) []uint32 {
	if s.bitmap == nil {
		return s.list.appendTo(room[:0], s.base())
	}
	return s.bitmap.appendTo(room[:0], s.base())
}

// set turns the segment into a list of the given UIDs, which must be ascending.
func (s *segment) set(uids []uint32) {
	s.bitmap, s.list = nil, newSparse(s.base(), uids)
	s.n, s.last = uint32(len(uids)), uids[len(uids)-1]
}

// segmentFor returns the index of the segment to which u is to be added; i must be find(u). If
// necessary, it extends a segment or inserts an empty one.
func (x *Index) segmentFor(i int, u uint32) int {
	b := u >> blockShift
	if i >= 0 {
		s := &x.segs[i]
		if s.bitmap == nil || s.covers(u) {
			return i
		}
		if n := int(b-s.first) + 1; n <= min(maxBlocks, s.bitmap.blocks()+maxGap+1) {
			s.bitmap.extend(n)
			return i
		}
	}
	i++
	if i < len(x.segs) && x.segs[i].bitmap == nil {
		var room uidBuffer
		s := &x.segs[i]
		uids := s.uids(&room)
		s.first = b
		s.set(uids)
		return i
	}
	x.insertSegment(i, segment{first: b})
	return i
}

// shorten replaces list i if it has become too long: by a bitmap if its UIDs are dense, otherwise
// by two lists, which meet near the index splitAt.
func (x *Index) shorten(i, splitAt int) {
	s := &x.segs[i]
	if s.n <= maxSparse {
		return
	}
	var room uidBuffer
	uids := s.uids(&room)
	first := uids[0] >> blockShift
	// A bitmap may take up to twice the memory of the list, because it answers faster and grows by
	// blocks instead of segments. No list is large enough to pay for maxBlocks.
	if blocks := int(s.last>>blockShift-first) + 1; blocks*blockBytes <= 2*len(s.list) {
		s.first, s.list = first, nil
		s.bitmap = newDense(s.base(), blocks, uids)
		return
	}
	b := uids[splitAt] >> blockShift
	if b == first {
		b++
	}
	at := sort.Search(len(uids), func(k int) bool { return uids[k]>>blockShift >= b })
	right := segment{first: uids[at] >> blockShift}
	right.set(uids[at:])
	s.set(uids[:at])
	x.counts.add(i, -right.n)
	x.insertSegment(i+1, right)
}

// join joins list i with a neighbour if both are short. Without this, the few messages that are
// left after many expunges would be scattered over many segments.
func (x *Index) join(i int) {
	if s := &x.segs[i]; s.bitmap != nil || s.n >= minList {
		return
	}
	for _, l := range []int{i - 1, i} {
		r := l + 1
		if l < 0 || r >= len(x.segs) {
			continue
		}
		left, right := &x.segs[l], &x.segs[r]
		if left.bitmap == nil && right.bitmap == nil && left.n+right.n <= maxThin {
			var a, b uidBuffer
			left.set(append(left.uids(&a), right.uids(&b)...))
			x.counts.add(l, right.n)
			x.counts.add(r, -right.n)
			x.deleteSegment(r)
			return
		}
	}
}

// insertSegment inserts the segment s at index i.
func (x *Index) insertSegment(i int, s segment) {
	x.segs = slices.Insert(x.segs, i, s)
	if i == len(x.counts) {
		x.counts = x.counts.push(s.n)
		return
	}
	x.recount()
}

// deleteSegment deletes segment i. Its count in x.counts must already be 0.
func (x *Index) deleteSegment(i int) {
	x.segs = slices.Delete(x.segs, i, i+1)
	if i == len(x.segs) {
		x.counts = x.counts[:i]
		return
	}
	x.recount()
}

// recount rebuilds counts after a change in the middle of segs.
func (x *Index) recount() {
	x.counts = x.counts[:0]
	for i := range x.segs {
		x.counts = x.counts.push(x.segs[i].n)
	}
}
