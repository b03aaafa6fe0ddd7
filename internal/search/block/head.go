package block

import (
	"iter"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// Width is the number of columns at which a block is full. The last message may exceed this number.
const Width = 7900

// A Head is the part of a block that each search reads.
type Head struct {
	// UIDs are the indexed messages.
	UIDs imap.UIDSet
	// Any has the messages without columns. They have too much text, or could not be read. So each
	// search must assume that they match.
	Any imap.UIDSet

	ends  []uint32      // for each message of UIDs, the number of columns up to its last one
	sides [sides]bitmap // the columns with text of each Side
}

// A bitmap has a bit for each column or message of a block.
type bitmap []uint64

func (b *bitmap) set(i int) {
	for len(*b) <= i/64 {
		*b = append(*b, 0)
	}
	(*b)[i/64] |= 1 << (i % 64)
}

func (b bitmap) has(i int) bool { return i/64 < len(b) && b[i/64]>>(i%64)&1 != 0 }

// Columns returns the number of columns.
func (h *Head) Columns() int {
	if len(h.ends) == 0 {
		return 0
	}
	return int(h.ends[len(h.ends)-1])
}

// Messages returns the number of messages.
func (h *Head) Messages() int { return len(h.ends) + int(uidset.Count(h.Any)) }

// First returns the lowest UID. The block must have a message.
func (h *Head) First() imap.UID {
	first := imap.UID(1<<32 - 1)
	for _, set := range []imap.UIDSet{h.UIDs, h.Any} {
		if len(set) > 0 {
			first = min(first, set[0].Start)
		}
	}
	return first
}

// Last returns the highest UID.
func (h *Head) Last() (last imap.UID) {
	for _, set := range []imap.UIDSet{h.UIDs, h.Any} {
		if len(set) > 0 {
			last = max(last, set[len(set)-1].Stop)
		}
	}
	return last
}

// Among returns the number of messages that are in uids, and the number of their columns.
func (h *Head) Among(uids imap.UIDSet) (messages, columns int) {
	messages = int(uidset.Count(uidset.Intersect(h.Any, uids)))
	for i, uid := range h.messages() {
		if uids.Contains(uid) {
			_, s := h.message(i)
			messages++
			columns += s.columns()
		}
	}
	return messages, columns
}

// Full reports whether the block should get no further messages.
func (h *Head) Full() bool { return h.Columns() >= Width }

// AddAny adds a message whose text is not in the index. So every search returns this message. Its
// UID must be higher than all others in the block.
func (h *Head) AddAny(uid imap.UID) { uidset.Add(&h.Any, uid) }

// A shape is the number of columns of a message on each side, in the order of the columns. A
// message without a column for its header has the text of the header in the columns of the body.
type shape struct{ header, body, attached int }

func (s shape) columns() int { return s.header + s.body + s.attached }

// addMessage adds a message. Its columns are the next columns of the block.
func (h *Head) addMessage(uid imap.UID, s shape) {
	uidset.Add(&h.UIDs, uid)
	h.addShape(s)
}

// addShape adds the columns of a message that is in h.UIDs already.
func (h *Head) addShape(s shape) {
	first := h.Columns()
	for i := range s.columns() {
		switch {
		case i < s.header:
			h.sides[Header].set(first + i)
		case i >= s.header+s.body:
			h.sides[Attached].set(first + i)
		case s.header == 0:
			h.sides[Header].set(first + i)
			fallthrough
		default:
			h.sides[Body].set(first + i)
		}
	}
	h.ends = append(h.ends, uint32(first+s.columns()))
}

// messages returns the messages with columns, and their positions in the block.
func (h *Head) messages() iter.Seq2[int, imap.UID] {
	return func(yield func(int, imap.UID) bool) {
		i := 0
		for _, r := range h.UIDs {
			for n := range uint32(r.Stop-r.Start) + 1 {
				if !yield(i, r.Start+imap.UID(n)) {
					return
				}
				i++
			}
		}
	}
}

// message returns the first column and the shape of the message at position i.
func (h *Head) message(i int) (first int, s shape) {
	if i > 0 {
		first = int(h.ends[i-1])
	}
	for c := first; c < int(h.ends[i]); c++ {
		switch {
		case h.sides[Body].has(c):
			s.body++
		case h.sides[Attached].has(c):
			s.attached++
		default:
			s.header++
		}
	}
	return first, s
}
