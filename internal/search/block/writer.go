package block

import (
	"slices"

	"github.com/emersion/go-imap/v2"
)

// A Side is a part of a message that has columns of its own, so that a search for bodies need not
// consider headers.
type Side uint8

// The sides of a message.
const (
	Header Side = iota
	Body
	Attached // text of attachments, extracted by another program
	sides
)

const (
	// full is the number of set bits at which a column ends.
	full = 4100
	// spare allows a column to exceed the limit full: if at most this many bytes of a text are
	// left, they still go into the same column.
	spare = 800
	// packed is the number of set bits at which a column accepts no further text. This limit is for
	// headers, which consist of many texts shorter than spare.
	packed = 4900
	// sparse replaces the limits full and packed for text of attachments. A search does not read
	// this text, so the index alone must be exact enough. Only the first maxColumns/2 columns end
	// so early.
	sparse = 1500
	// maxTerm is the number of bytes at the beginning of a term that the index searches for. It is
	// also the overlap of two columns.
	maxTerm = 64
	// maxColumns is the largest number of columns of a message. The text of a longer message is not
	// indexed, so every search returns this message.
	maxColumns = 1000
)

// A Writer adds messages to blocks. It reuses its memory, so only one goroutine may use it at a
// time. The zero value is ready.
type Writer struct{ sides [sides]text }

// Add adds text of one side to the current message. The text must have folded case. If continued is
// set, the text continues the previous text of this side.
func (w *Writer) Add(s Side, text []byte, continued bool) {
	t := &w.sides[s]
	if s == Attached && len(t.columns) < maxColumns/2 {
		t.add(text, continued, sparse, sparse)
	} else {
		t.add(text, continued, full, packed)
	}
}

// Reset drops the text of the current message.
func (w *Writer) Reset() {
	for i := range w.sides {
		w.sides[i].reset()
	}
}

// Finish adds the current message to a block. The next text begins another message. The UID must be
// higher than all others in the block.
func (w *Writer) Finish(b *Block, uid imap.UID) {
	defer w.Reset()
	header, body, attached := w.sides[Header].columns, w.sides[Body].columns, w.sides[Attached].columns
	if len(header)+len(body)+len(attached) > maxColumns {
		b.AddAny(uid)
		return
	}
	if len(header) == 1 && len(body) == 1 && header[0].set+body[0].set <= full {
		body[0].addAll(&header[0])
		header = nil
	}
	for _, columns := range [][]column{header, body, attached} {
		for i := range columns {
			b.addColumn(&columns[i])
		}
	}
	b.addMessage(uid, shape{len(header), len(body), len(attached)})
}

// A text collects the columns of one side of a message.
type text struct {
	columns []column
	tail    []byte // the end of the text so far, because more text may continue it
	joined  []byte
}

func (t *text) reset() { t.columns, t.tail = t.columns[:0], t.tail[:0] }

func (t *text) begin() *column {
	n := len(t.columns)
	t.columns = slices.Grow(t.columns, 1)[:n+1]
	t.columns[n] = column{}
	return &t.columns[n]
}

// add adds text to columns. For the limits, see the constants full and packed.
func (t *text) add(s []byte, continued bool, fullAt, packedAt int) {
	if continued && len(t.tail) > 0 {
		t.joined = append(append(t.joined[:0], t.tail...), s...)
		s = t.joined
	}
	var c *column
	if n := len(t.columns); n > 0 && t.columns[n-1].set < packedAt {
		c = &t.columns[n-1]
	} else {
		c = t.begin()
	}
	last, length := uint32(0), 0 // the last four bytes, and the number of bytes in the current line and column
	for i := 0; i < len(s) && len(t.columns) <= maxColumns; i++ {
		if s[i] == '\n' || s[i] == '\r' { // a term is a part of a line
			length = 0
			continue
		}
		last = last<<8 | uint32(s[i])
		length++
		if length >= 3 {
			x, y := three(last)
			c.add(x)
			c.add(y)
		}
		if length >= 4 {
			x, y := four(last)
			c.add(x)
			c.add(y)
		}
		if c.set >= fullAt && len(s)-i > spare {
			c = t.begin()
			i = max(i-maxTerm, -1)
			length = 0
		}
	}
	t.tail = append(t.tail[:0], s[max(0, len(s)-maxTerm):]...)
}
