package block

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/starling-mail/starling/internal/format/uidset"
)

var (
	// ErrCorrupt is returned for bytes that are not a stored block.
	ErrCorrupt = errors.New("search index: corrupt block")
	// ErrLater is returned for a block of a later version of the program. Nodes of both versions
	// run during an upgrade, so this block must stay.
	ErrLater = errors.New("search index: block of a later version")
)

// version is the first byte of a stored head. It rises with each change of the format, or of the
// text that package message finds in mails. Blocks of an earlier version are rebuilt.
const version = 3

// partSize is the size of a part without its checksum, in bytes: four parts fill a page of SQLite,
// and seven a page of PostgreSQL. Only a part with a single row may be larger.
const partSize = (Width + 7) / 8

// maxWidth is the largest number of columns in a block.
const maxWidth = Width + maxColumns

var checksums = crc32.MakeTable(crc32.Castagnoli)

// appendChecksum appends to b a checksum of the bytes b[start:]. n is the number of the part, or -1
// for the head, so that parts cannot be confused.
func appendChecksum(b []byte, start, n int) []byte {
	return binary.LittleEndian.AppendUint32(b, crc32.Update(uint32(n), checksums, b[start:]))
}

// verifyChecksum checks the checksum that appendChecksum has appended, and returns the bytes before
// it.
func verifyChecksum(b []byte, n int) ([]byte, error) {
	end := len(b) - 4
	if end < 0 || binary.LittleEndian.Uint32(b[end:]) != crc32.Update(uint32(n), checksums, b[:end]) {
		return nil, ErrCorrupt
	}
	return b[:end], nil
}

// AppendBinary appends the stored form of h.
func (h *Head) AppendBinary(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, version)
	dst = uidset.AppendEncoded(dst, h.UIDs)
	dst = uidset.AppendEncoded(dst, h.Any)
	for i := range h.ends {
		// The shape of most messages fits into one byte.
		_, s := h.message(i)
		if s.attached > 0 || s.header >= 3 {
			dst = binary.AppendUvarint(dst, uint64(s.body<<2|3))
			dst = binary.AppendUvarint(dst, uint64(s.header))
			dst = binary.AppendUvarint(dst, uint64(s.attached))
		} else {
			dst = binary.AppendUvarint(dst, uint64(s.body<<2|s.header))
		}
	}
	return appendChecksum(dst, start, -1)
}

// Decode reads a stored head. The only errors are ErrCorrupt and ErrLater.
func Decode(b []byte) (*Head, error) {
	b, err := verifyChecksum(b, -1)
	if err != nil || len(b) == 0 || b[0] < version {
		return nil, ErrCorrupt
	}
	if b[0] > version {
		return nil, ErrLater
	}
	h := new(Head)
	uids, b, ok := uidset.Decode(b[1:])
	if ok {
		h.Any, b, ok = uidset.Decode(b)
	}
	if !ok || uidset.Count(uids) > uint32(len(b)) {
		return nil, ErrCorrupt
	}
	number := func() int {
		n, size := binary.Uvarint(b)
		if size <= 0 || n > maxWidth<<2 {
			ok = false
			return 0
		}
		b = b[size:]
		return int(n)
	}
	n := uidset.Count(uids)
	h.UIDs, h.ends = uids, make([]uint32, 0, n)
	for range n {
		x := number()
		s := shape{header: x & 3, body: x >> 2}
		if s.header == 3 {
			s.header, s.attached = number(), number()
		}
		if !ok || h.Columns()+s.columns() > maxWidth {
			return nil, ErrCorrupt
		}
		h.addShape(s)
	}
	if len(b) > 0 {
		return nil, ErrCorrupt
	}
	return h, nil
}

// stride returns the number of bytes of a row.
func (h *Head) stride() int { return (h.Columns() + 7) / 8 }

// rowsOfPart returns the number of rows in a part.
func (h *Head) rowsOfPart() int { return min(max(1, partSize/max(1, h.stride())), Rows) }

// Parts returns the number of parts in which the rows are stored. It is 0 without columns.
func (h *Head) Parts() int {
	if h.Columns() == 0 {
		return 0
	}
	return (Rows + h.rowsOfPart() - 1) / h.rowsOfPart()
}

// AppendPart appends the stored form of a part.
func (b *Block) AppendPart(dst []byte, n int) []byte {
	start, stride, rows := len(dst), b.stride(), b.rowsOfPart()
	for row := n * rows; row < min((n+1)*rows, Rows); row++ {
		for i := range stride {
			dst = append(dst, byte(b.groups[i/8][row]>>(i%8*8)))
		}
	}
	return appendChecksum(dst, start, n)
}

// openPart returns the rows of a stored part.
func (h *Head) openPart(n int, part []byte) ([]byte, error) {
	rows := h.rowsOfPart()
	part, err := verifyChecksum(part, n)
	if err == nil && len(part) != h.stride()*(min((n+1)*rows, Rows)-n*rows) {
		err = ErrCorrupt
	}
	return part, err
}

// Load returns the whole block. The function part must return the stored part with the number n.
func (h *Head) Load(part func(n int) ([]byte, error)) (*Block, error) {
	b := &Block{Head: *h, columns: h.Columns()}
	for range (b.columns + 63) / 64 {
		b.groups = append(b.groups, new([Rows]uint64))
	}
	stride, rows := h.stride(), h.rowsOfPart()
	for n := range h.Parts() {
		data, err := part(n)
		if err != nil {
			return nil, err
		}
		if data, err = h.openPart(n, data); err != nil {
			return nil, err
		}
		for i, v := range data {
			b.groups[i%stride/8][n*rows+i/stride] |= uint64(v) << (i % stride % 8 * 8)
		}
	}
	return b, nil
}
