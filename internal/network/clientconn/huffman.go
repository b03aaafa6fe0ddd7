package clientconn

import (
	"math/bits"
	"slices"
	"sync"
)

const (
	maxCode  = 15 // bits of the longest code (RFC 1951 §3.2.7)
	fastCode = 9  // bits of the longest code in the table "fast"
)

// A huffman decodes the symbols of one canonical Huffman code (RFC 1951 §3.2.2). The zero value has
// no symbols.
type huffman struct {
	count   [maxCode + 1]uint16   // number of codes of each length
	symbols [288]uint16           // ordered by code
	fast    [1 << fastCode]uint16 // indexed by the next bits: symbol<<4 | length; 0 means a longer code or none
}

// init builds the code from the code length of each symbol; length 0 means that the symbol does not
// occur. It reports whether the lengths are valid.
func (h *huffman) init(lengths []uint8) bool {
	*h = huffman{}
	for _, n := range lengths {
		h.count[n]++
	}
	used := len(lengths) - int(h.count[0])
	h.count[0] = 0
	left := 1 // unused codes of the current length
	var next, index [maxCode + 2]uint16
	for n := 1; n <= maxCode; n++ {
		left = left<<1 - int(h.count[n])
		if left < 0 {
			return false
		}
		next[n+1] = (next[n] + h.count[n]) << 1
		index[n+1] = index[n] + h.count[n]
	}
	if left > 0 && (used > 1 || used == 1 && h.count[1] == 0) {
		return false // codes may stay unused only if there is a single symbol, of one bit
	}
	for sym, n := range lengths {
		if n == 0 {
			continue
		}
		h.symbols[index[n]] = uint16(sym)
		index[n]++
		code := bits.Reverse16(next[n]) >> (16 - n) // in the bit order of the stream
		next[n]++
		if n <= fastCode {
			for c := int(code); c < len(h.fast); c += 1 << n {
				h.fast[c] = uint16(sym)<<4 | uint16(n)
			}
		}
	}
	return true
}

// decode returns the symbol whose code is at the start of the bits in next, and the length of this
// code. Only nbits bits of next are available. The length is 0 if the code needs more bits.
func (h *huffman) decode(next uint64, nbits uint) (sym int, n uint) {
	if e := h.fast[next&(1<<fastCode-1)]; e != 0 {
		if n := uint(e & 15); n <= nbits {
			return int(e >> 4), n
		}
		return 0, 0
	}
	code, first, index := 0, 0, 0
	for n := uint(1); n <= min(nbits, maxCode); n++ {
		code |= int(next & 1)
		next >>= 1
		count := int(h.count[n])
		if code-first < count {
			return int(h.symbols[index+code-first]), n
		}
		index += count
		first = (first + count) << 1
		code <<= 1
	}
	return 0, 0
}

// blockCodes are the codes of a compressed block. They are passed by pointer: a copy would enlarge
// the stack of each idle connection.
type blockCodes struct {
	lit  huffman // of literals and lengths
	dist huffman // of distances
}

// fixedCodes returns the codes for blocks without codes of their own (RFC 1951 §3.2.6). All
// inflaters share them.
var fixedCodes = sync.OnceValue(func() *blockCodes {
	lengths := func(symbols int, bits uint8) []uint8 { return slices.Repeat([]uint8{bits}, symbols) }
	codes := new(blockCodes)
	codes.lit.init(slices.Concat(lengths(144, 8), lengths(112, 9), lengths(24, 7), lengths(8, 8)))
	codes.dist.init(lengths(32, 5))
	return codes
})

// codeOrder is the order in which a block lists the lengths of the codes that encode all other code
// lengths (RFC 1951 §3.2.7).
var codeOrder = [19]uint8{16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15}

// readCodes reads the codes at the start of a block (RFC 1951 §3.2.7).
func (i *inflater) readCodes() error {
	sizes, err := i.get(14)
	if err != nil {
		return err
	}
	nlit, ndist, ncode := int(sizes&31)+257, int(sizes>>5&31)+1, int(sizes>>10)+4
	if nlit > 286 || ndist > 30 {
		return errDeflate
	}
	var lengths [286 + 30]uint8
	for _, sym := range codeOrder[:ncode] {
		n, err := i.get(3)
		if err != nil {
			return err
		}
		lengths[sym] = uint8(n)
	}
	var code huffman
	if !code.init(lengths[:19]) {
		return errDeflate
	}
	clear(lengths[:19])
	for at := 0; at < nlit+ndist; {
		sym, used, err := i.peek(&code, 0)
		if err != nil {
			return err
		}
		i.take(used)
		if sym < 16 {
			lengths[at] = uint8(sym)
			at++
			continue
		}
		value := uint8(0)
		if sym == 16 { // repeat the previous length
			if at == 0 {
				return errDeflate
			}
			value = lengths[at-1]
		}
		run := [3]struct{ base, bits uint }{{3, 2}, {3, 3}, {11, 7}}[sym-16]
		more, err := i.get(run.bits)
		if err != nil {
			return err
		}
		end := at + int(run.base+more)
		if end > nlit+ndist {
			return errDeflate
		}
		for ; at < end; at++ {
			lengths[at] = value
		}
	}
	if i.dynamic == nil {
		i.dynamic = new(blockCodes)
	}
	i.codes = i.dynamic
	if lengths[256] == 0 || !i.codes.lit.init(lengths[:nlit]) || !i.codes.dist.init(lengths[nlit:nlit+ndist]) {
		return errDeflate // without a code for symbol 256, the block could not end
	}
	return nil
}
