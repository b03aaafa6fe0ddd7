package block

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// rowsOfTerm is the largest number of rows that are read for one term. More would hardly exclude
// further messages.
const rowsOfTerm = 20

// A Condition is a condition on the text of messages. All messages fulfil a nil Condition.
type Condition struct {
	rows  []uint16 // for a term: the bits that are set in every column with this term
	sides []Side   // for a term: the sides on which it is searched

	parts []*Condition // for All and AnyOf
	any   bool         // true: one of parts must be fulfilled; false: all of them
}

// Contains returns the condition that a message has a term on one of the sides. The term has folded
// case and is part of a line. If the term has less than three bytes, Contains returns nil, because
// the index cannot find it.
func Contains(term string, sides ...Side) *Condition { return contains(term, rowsOfTerm, sides) }

// Exactly does the same as Contains, but uses all rows of a term. It is for text that only the
// index has. The result is wrong for about one in 200 messages: their text has all parts of the
// term, but not together.
func Exactly(term string, sides ...Side) *Condition { return contains(term, Rows, sides) }

func contains(term string, most int, sides []Side) *Condition {
	term = term[:min(len(term), maxTerm)]
	var threes, fours []uint16
	last := uint32(0)
	for i := range len(term) {
		last = last<<8 | uint32(term[i])
		if i >= 2 {
			x, y := three(last)
			threes = append(threes, x, y)
		}
		if i >= 3 {
			x, y := four(last)
			fours = append(fours, x, y)
		}
	}
	if len(threes) == 0 {
		return nil
	}
	// Sequences of four bytes exclude more messages than those of three.
	rows := slices.Clone(spread(fours, most))
	rows = append(rows, spread(threes, most-len(rows))...)
	slices.Sort(rows)
	return &Condition{rows: slices.Compact(rows), sides: sides}
}

// spread returns at most n items of a list, at even distances.
func spread(list []uint16, n int) []uint16 {
	if len(list) <= n {
		return list
	}
	out := make([]uint16, n)
	for i := range out {
		out[i] = list[i*len(list)/n]
	}
	return out
}

// All returns a condition for the messages that fulfil all conditions in the list.
func All(list ...*Condition) *Condition {
	list = slices.DeleteFunc(list, func(c *Condition) bool { return c == nil })
	switch len(list) {
	case 0:
		return nil
	case 1:
		return list[0]
	}
	return &Condition{parts: list}
}

// AnyOf returns a condition for the messages that fulfil at least one condition in the list.
func AnyOf(list ...*Condition) *Condition {
	switch {
	case len(list) == 0 || slices.Contains(list, nil):
		return nil
	case len(list) == 1:
		return list[0]
	}
	return &Condition{parts: list, any: true}
}

// Within returns a condition that needs at most n rows. All messages that fulfil c also fulfil the
// result, and possibly others.
func (c *Condition) Within(n int) *Condition {
	c, _ = c.within(n)
	return c
}

// within does the work of Within. It also returns how many of the n rows are left.
func (c *Condition) within(n int) (*Condition, int) {
	switch {
	case c == nil:
		return nil, n
	case c.parts == nil && len(c.rows) > n:
		return nil, n
	case c.parts == nil:
		return c, n - len(c.rows)
	}
	left := n
	list := make([]*Condition, len(c.parts))
	for i, p := range c.parts {
		list[i], left = p.within(left)
		if c.any && list[i] == nil {
			return nil, n
		}
	}
	if c.any {
		return AnyOf(list...), left
	}
	return All(list...), left
}

// PartsFor returns the parts that Find reads, in ascending order.
func (h *Head) PartsFor(c *Condition) []int {
	var list []int
	c.each(func(term *Condition) {
		if h.columnsOf(term.sides).empty() {
			return
		}
		for _, row := range term.rows {
			list = append(list, int(row)/h.rowsOfPart())
		}
	})
	slices.Sort(list)
	return slices.Compact(list)
}

// each calls f for each term in c.
func (c *Condition) each(f func(term *Condition)) {
	if c == nil {
		return
	}
	if c.parts == nil {
		f(c)
	}
	for _, p := range c.parts {
		p.each(f)
	}
}

// columnsOf returns the columns with text of these sides.
func (h *Head) columnsOf(sides []Side) bitmap {
	columns := make(bitmap, (h.Columns()+63)/64)
	for _, s := range sides {
		for i, word := range h.sides[s] {
			columns[i] |= word
		}
	}
	return columns
}

func (b bitmap) empty() bool {
	return !slices.ContainsFunc(b, func(word uint64) bool { return word != 0 })
}

// Find returns the messages that may fulfil c. parts are the stored parts named by PartsFor. The
// only error is ErrCorrupt.
func (h *Head) Find(c *Condition, parts map[int][]byte) (imap.UIDSet, error) {
	if c == nil {
		return uidset.Merge(slices.Concat(h.UIDs, h.Any)), nil
	}
	f := finder{Head: h, parts: make(map[int][]byte, len(parts))}
	for n, part := range parts {
		rows, err := h.openPart(n, part)
		if err != nil {
			return nil, err
		}
		f.parts[n] = rows
	}
	found, err := f.find(c)
	if err != nil {
		return nil, err
	}
	var uids imap.UIDSet
	for i, uid := range h.messages() {
		if found.has(i) {
			uidset.Add(&uids, uid)
		}
	}
	return uidset.Merge(append(uids, h.Any...)), nil
}

// A finder evaluates a condition on one block. Its results have a bit for each message.
type finder struct {
	*Head
	parts map[int][]byte // the rows of each part
}

func (f *finder) find(c *Condition) (bitmap, error) {
	if c.parts == nil {
		return f.term(c)
	}
	var all bitmap
	for i, p := range c.parts {
		found, err := f.find(p)
		switch {
		case err != nil:
			return nil, err
		case i == 0:
			all = found
			continue
		}
		for i := range all {
			if c.any {
				all[i] |= found[i]
			} else {
				all[i] &= found[i]
			}
		}
	}
	return all, nil
}

func (f *finder) term(c *Condition) (bitmap, error) {
	found := make(bitmap, (len(f.ends)+63)/64)
	columns := f.columnsOf(c.sides)
	if columns.empty() {
		return found, nil
	}
	stride, rows := f.stride(), f.rowsOfPart()
	for _, row := range c.rows {
		part := f.parts[int(row)/rows]
		if part == nil {
			return nil, ErrCorrupt
		}
		at := int(row) % rows * stride
		columns.and(part[at : at+stride])
	}
	message := 0
	for i, word := range columns {
		for ; word != 0; word &= word - 1 {
			column := uint32(i*64 + bits.TrailingZeros64(word))
			for f.ends[message] <= column {
				message++
			}
			found.set(message)
		}
	}
	return found, nil
}

// and clears the bits of b that are not set in row.
func (b bitmap) and(row []byte) {
	for i := range b {
		if len(row) < 8 {
			row = append(make([]byte, 0, 8), row...)[:8]
		}
		b[i] &= binary.LittleEndian.Uint64(row)
		row = row[8:]
	}
}
