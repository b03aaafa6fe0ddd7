package clientconn

import (
	"errors"
	"io"
)

var errDeflate = errors.New("stream: invalid DEFLATE data")

const (
	// inflateSize is the size of the input buffer. It is small because each idle compressed
	// connection keeps one.
	inflateSize     = 1 << 10
	windowSize      = 1 << 15 // the greatest distance of a match (RFC 1951 §2)
	firstWindowSize = 1 << 8  // doubling it reaches windowSize exactly
)

// An inflater decompresses a client's data (RFC 1951).
//
// It returns every byte as soon as its bits have arrived. Other Go decoders do so only if the
// sender ends each piece with an empty stored block (zlib's Z_SYNC_FLUSH). RFC 4978 does not
// require this: mbsync, for example, flushes with Z_PARTIAL_FLUSH, and would wait for ever.
//
// Errors are permanent, so the underlying reader must have no timeouts.
type inflater struct {
	below  io.Reader
	unread []byte // input that is in the buffer and not decoded yet
	bits   uint64 // unused bits, the next one lowest
	nbits  uint
	err    error

	step    func(*inflater) error // decodes the next element of the stream
	last    bool                  // inside the last block
	stored  int                   // bytes left in a stored block
	codes   *blockCodes           // of the current compressed block
	dynamic *blockCodes           // nil until a block has codes of its own

	// The window grows with the data, since most clients send little. At windowSize it becomes a ring.
	window  []byte
	at      int // position of the next byte in window
	size    int // number of decoded bytes in window
	waiting int // decoded bytes that Read has not returned yet
	in      [inflateSize]byte
}

// NewInflater returns a reader that decompresses the data of r (RFC 1951). It returns every byte as
// soon as its bits have arrived. Its errors are permanent. Its memory grows with the data, from
// 2 KiB to 37 KiB.
func NewInflater(r io.Reader) io.Reader { return newInflater(r) }

func newInflater(r io.Reader) *inflater {
	return &inflater{below: r, step: (*inflater).block}
}

// errNeedInput stops a step that needs more input while decoded bytes are waiting for Read. The
// step can then be repeated from its start.
var errNeedInput = errors.New("stream: more input is needed")

func (i *inflater) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	// A step adds at most 258 bytes, so it does not overwrite bytes that Read has yet to return.
	for i.err == nil && i.waiting < min(len(p), windowSize/2) {
		err := i.step(i)
		if err == errNeedInput {
			break
		}
		i.err = err
	}
	if i.waiting == 0 {
		return 0, i.err
	}
	n := 0
	for n < len(p) && i.waiting > 0 {
		from := (i.at - i.waiting) & (windowSize - 1)
		k := copy(p[n:], i.window[from:min(from+i.waiting, windowSize)])
		n += k
		i.waiting -= k
	}
	return n, nil
}

// need gets input until there are n bits, at most 48. If all input is used, it waits for input only if
// Read has nothing to return; otherwise it returns errNeedInput.
func (i *inflater) need(n uint) error {
	for i.nbits < n {
		for len(i.unread) == 0 {
			if i.waiting > 0 {
				return errNeedInput
			}
			got, err := i.below.Read(i.in[:])
			i.unread = i.in[:got]
			if got == 0 && err != nil {
				return err // also io.EOF: clients hang up without ending the stream
			}
		}
		i.bits |= uint64(i.unread[0]) << i.nbits
		i.nbits += 8
		i.unread = i.unread[1:]
	}
	return nil
}

// take removes the next n bits, which must be there, and returns them.
func (i *inflater) take(n uint) uint {
	v := i.bits & (1<<n - 1)
	i.bits >>= n
	i.nbits -= n
	return uint(v)
}

// get reads n bits: it calls need, then take.
func (i *inflater) get(n uint) (uint, error) {
	if err := i.need(n); err != nil {
		return 0, err
	}
	return i.take(n), nil
}

// put appends a decoded byte.
func (i *inflater) put(c byte) {
	if i.at == len(i.window) {
		i.growWindow()
	}
	i.window[i.at] = c
	i.at = (i.at + 1) & (windowSize - 1)
	i.size = min(i.size+1, windowSize)
	i.waiting++
}

// growWindow doubles a full window that is smaller than windowSize.
func (i *inflater) growWindow() {
	larger := make([]byte, max(2*len(i.window), firstWindowSize))
	copy(larger, i.window)
	i.window = larger
}

// block reads the header of a block (RFC 1951 §3.2.3).
func (i *inflater) block() error {
	if i.waiting > 0 {
		return errNeedInput // reading a header cannot be repeated, so let Read return its bytes first
	}
	if i.last {
		return io.EOF
	}
	head, err := i.get(3)
	if err != nil {
		return err
	}
	i.last = head&1 != 0
	switch head >> 1 {
	case 0:
		return i.beginStored()
	case 1:
		i.codes = fixedCodes()
	case 2:
		if err := i.readCodes(); err != nil {
			return err
		}
	default:
		return errDeflate
	}
	i.step = (*inflater).symbol
	return nil
}

// beginStored reads the length of a stored block (RFC 1951 §3.2.4).
func (i *inflater) beginStored() error {
	i.take(i.nbits & 7)
	if err := i.need(32); err != nil {
		return err
	}
	length, check := uint16(i.take(16)), uint16(i.take(16))
	if length != ^check {
		return errDeflate
	}
	i.stored = int(length)
	i.step = (*inflater).copyStored
	return nil
}

func (i *inflater) copyStored() error {
	if i.stored == 0 {
		i.step = (*inflater).block
		return nil
	}
	c, err := i.get(8)
	if err != nil {
		return err
	}
	i.put(byte(c))
	i.stored--
	return nil
}

// The first length or distance of each symbol, and the number of extra bits after the symbol (RFC
// 1951 §3.2.5).
var (
	lengthBase = [29]uint16{
		3, 4, 5, 6, 7, 8, 9, 10, 11, 13, 15, 17, 19, 23, 27,
		31, 35, 43, 51, 59, 67, 83, 99, 115, 131, 163, 195, 227, 258,
	}
	lengthMore = [29]uint8{
		0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 2, 2, 2,
		2, 3, 3, 3, 3, 4, 4, 4, 4, 5, 5, 5, 5, 0,
	}
	distBase = [30]uint16{
		1, 2, 3, 4, 5, 7, 9, 13, 17, 25, 33, 49, 65, 97, 129,
		193, 257, 385, 513, 769, 1025, 1537, 2049, 3073, 4097, 6145, 8193, 12289, 16385, 24577,
	}
	distMore = [30]uint8{
		0, 0, 0, 0, 1, 1, 2, 2, 3, 3, 4, 4, 5, 5, 6,
		6, 7, 7, 8, 8, 9, 9, 10, 10, 11, 11, 12, 12, 13, 13,
	}
)

// symbol decodes one symbol of a compressed block: a byte, a match or the end of the block. It
// removes bits only when the whole symbol has arrived.
func (i *inflater) symbol() error {
	sym, used, err := i.peek(&i.codes.lit, 0)
	if err != nil {
		return err
	}
	switch {
	case sym < 256:
		i.take(used)
		i.put(byte(sym))
		return nil
	case sym == 256:
		i.take(used)
		i.step = (*inflater).block
		return nil
	case sym-257 >= len(lengthBase):
		return errDeflate
	}
	length, used, err := i.extra(lengthBase[sym-257], lengthMore[sym-257], used)
	if err != nil {
		return err
	}
	sym, used, err = i.peek(&i.codes.dist, used)
	if err != nil {
		return err
	}
	if sym >= len(distBase) {
		return errDeflate
	}
	back, used, err := i.extra(distBase[sym], distMore[sym], used)
	if err != nil {
		return err
	}
	if back > i.size {
		return errDeflate
	}
	i.take(used)
	for range length {
		i.put(i.window[(i.at-back)&(windowSize-1)])
	}
	return nil
}

// peek decodes the symbol that begins at the bit offset, without removing its bits. It also returns
// the offset of the symbol's end.
func (i *inflater) peek(h *huffman, offset uint) (sym int, end uint, err error) {
	for {
		sym, n := h.decode(i.bits>>offset, i.nbits-offset)
		if n > 0 {
			return sym, offset + n, nil
		}
		if i.nbits-offset >= maxCode {
			return 0, 0, errDeflate // no code begins with these bits
		}
		if err := i.need(i.nbits + 1); err != nil {
			return 0, 0, err
		}
	}
}

// extra returns the sum of base and the value of the n bits at offset, without removing these bits.
// It also returns the offset of their end.
func (i *inflater) extra(base uint16, n uint8, offset uint) (v int, end uint, err error) {
	end = offset + uint(n)
	if err := i.need(end); err != nil {
		return 0, 0, err
	}
	return int(base) + int(i.bits>>offset&(1<<n-1)), end, nil
}
