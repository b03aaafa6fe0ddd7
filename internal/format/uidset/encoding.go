package uidset

import (
	"encoding/binary"
	"math"

	"github.com/emersion/go-imap/v2"
)

// AppendEncoded appends a set in this form: the number of ranges, then for each range the distance
// of its start from the end of the previous range, and its length minus one. All numbers are
// written by encoding/binary.AppendUvarint. The format must not change, because stores contain
// encoded sets.
func AppendEncoded(dst []byte, set imap.UIDSet) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(set)))
	last := imap.UID(0)
	for _, r := range set {
		dst = binary.AppendUvarint(dst, uint64(r.Start-last))
		dst = binary.AppendUvarint(dst, uint64(r.Stop-r.Start))
		last = r.Stop
	}
	return dst
}

// Decode decodes the output of AppendEncoded at the beginning of b, and returns the rest of b. An
// empty set is nil. It returns false if b does not begin with a set. The memory that Decode
// allocates is at most proportional to the length of b.
func Decode(b []byte) (set imap.UIDSet, rest []byte, ok bool) {
	number := func(most uint64) uint64 {
		n, size := binary.Uvarint(b)
		if size <= 0 || n > most {
			b, ok = nil, false
			return 0
		}
		b = b[size:]
		return n
	}
	ok = true
	n := number(uint64(len(b) / 2)) // a range takes at least two bytes
	if n > 0 {
		set = make(imap.UIDSet, 0, n)
	}
	for last := uint64(0); n > 0; n-- {
		start := last + number(math.MaxUint32-last)
		stop := start + number(math.MaxUint32-start)
		if ok = ok && start > last; !ok {
			return nil, nil, false
		}
		set = append(set, imap.UIDRange{Start: imap.UID(start), Stop: imap.UID(stop)})
		last = stop
	}
	return set, b, ok
}
