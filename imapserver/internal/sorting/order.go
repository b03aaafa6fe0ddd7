package sorting

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// A Criterion orders messages by their Numbers, or by their Texts octet by octet.
type Criterion struct {
	Values
	Reverse bool // highest value first
}

func (c *Criterion) compare(a, b uint32) (order int) {
	if c.Numbers != nil {
		order = cmp.Compare(c.Numbers[a], c.Numbers[b])
	} else {
		order = cmp.Compare(c.Texts[a], c.Texts[b])
	}
	if c.Reverse {
		return -order
	}
	return order
}

// Compare compares the messages with the indexes a and b. The result is negative if Order puts a
// first. It is 0 only for the same message.
func Compare(a, b uint32, by []Criterion) int {
	for i := range by {
		if order := by[i].compare(a, b); order != 0 {
			return order
		}
	}
	return cmp.Compare(a, b)
}

// start returns the start of a message's value as a number: if two starts differ, they have the
// order of the values.
func (c *Criterion) start(message int) uint64 {
	var n uint64
	if c.Numbers != nil {
		n = uint64(c.Numbers[message]) ^ 1<<63
	} else {
		var b [8]byte
		copy(b[:], c.Texts[message])
		n = binary.BigEndian.Uint64(b[:])
	}
	if c.Reverse {
		return ^n
	}
	return n
}

// A sortItem is a message to be sorted, with the start of its value for the first criterion.
type sortItem struct {
	start   uint64
	message uint32
}

// Order returns the indexes of n messages in the order of the criteria. Messages that are equal by
// all criteria stay in the order of the mailbox, also if a criterion is reversed (RFC 5256 §3).
func Order(n int, by ...Criterion) []uint32 {
	entries := make([]sortItem, n)
	for i := range entries {
		entries[i] = sortItem{by[0].start(i), uint32(i)}
	}
	entries = sortStarts(entries)
	if len(by) > 1 || by[0].Texts != nil {
		sortEqualStarts(entries, by)
	}
	order := make([]uint32, n)
	for i, e := range entries {
		order[i] = e.message
	}
	return order
}

// sortStarts sorts entries by their starts. Entries with the same start keep their order. This
// radix sort is several times faster than slices.SortFunc.
func sortStarts(entries []sortItem) []sortItem {
	const digit = 11 // bits
	differing := uint64(0)
	for _, e := range entries {
		differing |= e.start ^ entries[0].start
	}
	other := make([]sortItem, len(entries))
	for shift := bits.TrailingZeros64(differing); shift < bits.Len64(differing); shift += digit {
		var next [1 << digit]uint32 // the place for the next item with this digit
		for _, e := range entries {
			next[e.start>>shift%(1<<digit)]++
		}
		sum := uint32(0)
		for i, count := range next {
			next[i] = sum
			sum += count
		}
		for _, e := range entries {
			place := &next[e.start>>shift%(1<<digit)]
			other[*place] = e
			*place++
		}
		entries, other = other, entries
	}
	return entries
}

// sortEqualStarts sorts each run of entries with the same start.
func sortEqualStarts(entries []sortItem, by []Criterion) {
	for len(entries) > 0 {
		n := 1
		for n < len(entries) && entries[n].start == entries[0].start {
			n++
		}
		if n > 1 {
			slices.SortFunc(entries[:n], func(a, b sortItem) int { return Compare(a.message, b.message, by) })
		}
		entries = entries[n:]
	}
}

// AppendCollated appends text in the form in which the collation i;unicode-casemap compares it
// octet by octet: in title case, with each character decomposed (RFC 5051 §2). text is valid UTF-8.
func AppendCollated(dst []byte, text string) []byte {
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c >= utf8.RuneSelf {
			r, size := utf8.DecodeRuneInString(text[i:])
			dst = appendRune(dst, unicode.ToTitle(r))
			i += size - 1
			continue
		}
		if 'a' <= c && c <= 'z' {
			c -= 'a' - 'A'
		}
		dst = append(dst, c)
	}
	return dst
}

func appendRune(dst []byte, r rune) []byte {
	var buf [utf8.UTFMax]byte
	b := buf[:utf8.EncodeRune(buf[:], r)]
	if d := norm.NFKD.Properties(b).Decomposition(); len(d) > 0 {
		b = d
	}
	return append(dst, b...)
}
