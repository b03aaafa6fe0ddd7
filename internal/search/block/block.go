package block

import (
	"math/bits"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// A Block is the index of some messages. The zero value is an empty block.
type Block struct {
	Head
	columns int             // Head.Columns, and the columns of the message that is being added
	groups  []*[Rows]uint64 // the rows of 64 columns each
}

// addColumn adds a column. After the last column of a message, the caller adds the message with
// Head.addMessage.
func (b *Block) addColumn(c *column) {
	group, bit := b.room(), uint64(1)<<(b.columns%64)
	for i, word := range c.bits {
		for ; word != 0; word &= word - 1 {
			group[i*64+bits.TrailingZeros64(word)] |= bit
		}
	}
	b.columns++
}

// room returns the group of 64 columns to which the next column belongs.
func (b *Block) room() *[Rows]uint64 {
	if b.columns == len(b.groups)*64 {
		b.groups = append(b.groups, new([Rows]uint64))
	}
	return b.groups[b.columns/64]
}

// Append adds messages of another block: those whose UIDs are in the set uids. These UIDs must be
// higher than all in b.
func (b *Block) Append(other *Block, uids imap.UIDSet) {
	first, n := 0, 0 // first column and number of columns to be copied together
	for i, uid := range other.messages() {
		if !uids.Contains(uid) {
			continue
		}
		at, s := other.message(i)
		if at != first+n {
			b.copyColumns(other, first, n)
			first, n = at, 0
		}
		n += s.columns()
		b.addMessage(uid, s)
	}
	b.copyColumns(other, first, n)
	b.Any = append(b.Any, uidset.Intersect(other.Any, uids)...)
}

// copyColumns copies n columns of another block, beginning with the column first.
func (b *Block) copyColumns(from *Block, first, n int) {
	for n > 0 {
		take := min(n, 64-first%64, 64-b.columns%64)
		mask := ^uint64(0) >> (64 - take)
		source, dest := from.groups[first/64], b.room()
		right, left := first%64, b.columns%64
		for i, word := range source {
			dest[i] |= word >> right & mask << left
		}
		b.columns += take
		first += take
		n -= take
	}
}

// Missing compares b with fresh, a new index of the same messages. It returns the messages in both
// blocks for which b lacks some text.
func (b *Block) Missing(fresh *Block) (wrong imap.UIDSet) {
	place := make(map[imap.UID]int)
	for i, uid := range b.messages() {
		place[uid] = i
	}
	for i, uid := range fresh.messages() {
		stored, ok := place[uid]
		if !ok {
			continue
		}
		have, is := b.message(stored)
		want, should := fresh.message(i)
		same := is == should
		for c := 0; same && c < should.columns(); c++ {
			same = fresh.within(want+c, b, have+c)
		}
		if !same {
			uidset.Add(&wrong, uid)
		}
	}
	return wrong
}

// within reports whether all bits of a column are also set in a column of the block other.
func (b *Block) within(column int, other *Block, otherColumn int) bool {
	small, large := b.groups[column/64], other.groups[otherColumn/64]
	for i, word := range small {
		if word>>(column%64)&1 > large[i]>>(otherColumn%64)&1 {
			return false
		}
	}
	return true
}
