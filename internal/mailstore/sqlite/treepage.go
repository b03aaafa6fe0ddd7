package sqlite

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
)

// This file reads the pages of B-trees that SQLite cannot reach, because a page above them is damaged
// (https://sqlite.org/fileformat.html, sections 1.6 and 2.1).

// errBadPage means that a page, or a row on it, does not have the format of SQLite.
var errBadPage = errors.New("a page of the database is damaged")

// A pageFile is a database without a log.
type pageFile struct {
	file  io.ReaderAt
	size  int   // of one page
	pages int64 // their numbers begin with 1
}

// A treePage is a page of a table or an index. A table WITHOUT ROWID has the pages of an index.
type treePage struct {
	kind     byte
	children []int64
	cells    [][]byte // those with a row, each up to the end of the page
}

// hasRowIDs reports whether the page belongs to a table with row IDs.
func (p treePage) hasRowIDs() bool { return p.kind == tableLeaf || p.kind == tableInterior }

func (f pageFile) read(number int64) ([]byte, error) {
	if number < 1 || number > f.pages {
		return nil, errBadPage
	}
	page := make([]byte, f.size)
	_, err := f.file.ReadAt(page, (number-1)*int64(f.size))
	return page, err
}

// treePage parses a page of a B-tree.
func (f pageFile) treePage(number int64) (p treePage, err error) {
	page, err := f.read(number)
	if err != nil {
		return p, err
	}
	header := page
	if number == 1 {
		header = page[100:] // after the header of the file
	}
	p.kind = header[0]
	interior := p.kind == tableInterior || p.kind == indexInterior
	if !interior && p.kind != tableLeaf && p.kind != indexLeaf {
		return p, errBadPage
	}
	pointers := header[8:]
	if interior {
		p.children = append(p.children, int64(binary.BigEndian.Uint32(pointers)))
		pointers = pointers[4:]
	}
	count := int(binary.BigEndian.Uint16(header[3:]))
	if 2*count > len(pointers) {
		return p, errBadPage
	}
	for i := range count {
		offset := int(binary.BigEndian.Uint16(pointers[2*i:]))
		if offset+4 > len(page) {
			return p, errBadPage
		}
		cell := page[offset:]
		if interior {
			p.children = append(p.children, int64(binary.BigEndian.Uint32(cell)))
			cell = cell[4:]
		}
		if p.kind != tableInterior {
			p.cells = append(p.cells, cell)
		}
	}
	return p, nil
}

// row returns the values in a cell of p. The column that is the row ID has the value nil.
func (f pageFile) row(p treePage, cell []byte) (rowID int64, values []any, err error) {
	length, cell := cutVarint(cell)
	if p.hasRowIDs() {
		rowID, cell = cutVarint(cell)
	}
	if length < 0 || length > f.pages*int64(f.size) {
		return 0, nil, errBadPage
	}
	record, err := f.payload(cell, int(length), f.localLength(p, int(length)))
	if err != nil {
		return 0, nil, err
	}
	values, err = decodeRecord(record)
	return rowID, values, err
}

// localLength returns how many bytes of a payload are in its cell. Overflow pages have the others.
func (f pageFile) localLength(p treePage, length int) int {
	most := (f.size-12)*64/255 - 23
	if p.hasRowIDs() {
		most = f.size - 35
	}
	if length <= most {
		return length
	}
	least := (f.size-12)*32/255 - 23
	if local := least + (length-least)%(f.size-4); local <= most {
		return local
	}
	return least
}

// payload joins the beginning of a payload in its cell with the rest on overflow pages.
func (f pageFile) payload(cell []byte, length, local int) ([]byte, error) {
	if local > len(cell) || local < length && local+4 > len(cell) {
		return nil, errBadPage
	}
	payload := bytes.Clone(cell[:local])
	next := cell[local:]
	for len(payload) < length {
		page, err := f.read(int64(binary.BigEndian.Uint32(next)))
		if err != nil {
			return nil, err
		}
		n := min(length-len(payload), f.size-4)
		payload = append(payload, page[4:4+n]...)
		next = page
	}
	return payload, nil
}

// decodeRecord returns values of the types int64, string and []byte, or nil. No table has floats.
func decodeRecord(record []byte) (values []any, err error) {
	headerEnd, rest := cutVarint(record)
	headerStart := len(record) - len(rest)
	if headerEnd <= int64(headerStart) || headerEnd > int64(len(record)) {
		return nil, errBadPage
	}
	header := record[headerStart:headerEnd]
	data := record[headerEnd:]
	for len(header) > 0 {
		var serialType int64
		serialType, header = cutVarint(header)
		length := valueLength(serialType)
		if length < 0 || length > int64(len(data)) {
			return nil, errBadPage
		}
		values = append(values, decodeValue(serialType, data[:length]))
		data = data[length:]
	}
	if len(data) > 0 {
		return nil, errBadPage
	}
	return values, nil
}

// valueLength returns the bytes of a value of a serial type, or -1 for a type that no table has.
func valueLength(serialType int64) int64 {
	lengths := [...]int64{0, 1, 2, 3, 4, 6, 8, -1, 0, 0, -1, -1}
	switch {
	case serialType < 0:
		return -1
	case serialType < int64(len(lengths)):
		return lengths[serialType]
	}
	return (serialType - 12) / 2
}

func decodeValue(serialType int64, data []byte) any {
	switch {
	case serialType == 0:
		return nil
	case serialType == 8 || serialType == 9: // the constants 0 and 1
		return serialType - 8
	case serialType >= 12 && serialType%2 == 0:
		return data
	case serialType >= 12:
		return string(data)
	}
	n := int64(int8(data[0]))
	for _, b := range data[1:] {
		n = n<<8 | int64(b)
	}
	return n
}

// cutVarint returns the integer at the beginning of b, and the rest. It is -1 if b ends too early.
func cutVarint(b []byte) (n int64, rest []byte) {
	for i, c := range b {
		if i == 8 {
			return n<<8 | int64(c), b[i+1:]
		}
		n = n<<7 | int64(c&0x7f)
		if c < 0x80 {
			return n, b[i+1:]
		}
	}
	return -1, nil
}
