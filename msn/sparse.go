package msn

import (
	"encoding/binary"
)

// maxSparse is the most UIDs in a sparse segment. Scanning so few of them costs about as much as
// one or two cache misses.
const maxSparse = 128

// sparse is a sorted list of UIDs, stored as uvarint differences. The first difference counts from
// the segment's base. If one message in a thousand is left, each UID takes two bytes; a small
// mailbox takes fewer bytes than its name.
type sparse []byte

// newSparse returns a list of the given UIDs, which must be ascending.
func newSparse(base uint32, uids []uint32) sparse {
	var room [maxSparse * binary.MaxVarintLen32]byte
	buf := room[:0]
	for _, u := range uids {
		buf = binary.AppendUvarint(buf, uint64(u-base))
		base = u
	}
	return append(make(sparse, 0, len(buf)), buf...)
}

// next returns the first difference and the rest of the list. The list must not be empty.
func (s sparse) next() (uint32, sparse) {
	// Nearly all differences take one or two bytes.
	if s[0] < 0x80 {
		return uint32(s[0]), s[1:]
	}
	if len(s) > 1 && s[1] < 0x80 {
		return uint32(s[0]&0x7f) | uint32(s[1])<<7, s[2:]
	}
	d, n := binary.Uvarint(s)
	return uint32(d), s[n:]
}

// appendTo appends the UIDs to uids.
func (s sparse) appendTo(uids []uint32, base uint32) []uint32 {
	for len(s) > 0 {
		var d uint32
		d, s = s.next()
		base += d
		uids = append(uids, base)
	}
	return uids
}

// rank returns the number of UIDs up to and including uid, and whether uid is one of them.
func (s sparse) rank(base, uid uint32) (n uint32, has bool) {
	for len(s) > 0 {
		var d uint32
		d, s = s.next()
		base += d
		if base == uid {
			return n + 1, true
		}
		if base > uid {
			break
		}
		n++
	}
	return n, false
}

// at returns the UID with index k, counted from 0. It must exist.
func (s sparse) at(base, k uint32) uint32 {
	for {
		var d uint32
		d, s = s.next()
		base += d
		if k == 0 {
			return base
		}
		k--
	}
}
