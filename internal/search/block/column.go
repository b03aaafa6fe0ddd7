package block

import "math/bits"

// Rows is the number of bits in a column, and of rows in a block.
const Rows = 8192

// A column is a bitmap of the sequences of three and of four bytes in a text.
type column struct {
	bits [Rows / 64]uint64
	set  int // number of bits that are set
}

// add sets a bit. It has no branch, because the processor cannot predict whether the bit is new.
func (c *column) add(row uint16) {
	word := &c.bits[row/64]
	position := row % 64
	before := *word >> position & 1
	*word |= 1 << position
	c.set += int(1 - before)
}

// addAll adds the bits of another column.
func (c *column) addAll(other *column) {
	c.set = 0
	for i := range c.bits {
		c.bits[i] |= other.bits[i]
		c.set += bits.OnesCount64(c.bits[i])
	}
}

// Each sequence sets two bits. Their positions are upper bits of the product of the sequence and
// one of these random odd numbers.
const (
	ofThree = 0x9e3779b97f4a7c15
	ofFour  = 0xd6e8feb86659fd93
)

// three returns the two rows for the sequence in the lower three bytes of window.
func three(window uint32) (uint16, uint16) { return rowsOf(uint64(window&0xffffff) * ofThree) }

// four returns the two rows for the sequence of four bytes in window.
func four(window uint32) (uint16, uint16) { return rowsOf((uint64(window) | 1<<32) * ofFour) }

func rowsOf(product uint64) (uint16, uint16) {
	return uint16(product >> 51), uint16(product >> 38 % Rows)
}
