package message

import (
	"bytes"
	"io"
	"slices"
)

// Header reports whether header has a field with this name whose decoded value contains the needle
// (SEARCH HEADER, FROM, SUBJECT, ...). If the needle is empty, the field need only exist.
func (x *Matcher) Header(header []byte, name string) bool {
	for n, field := range headerFields(header) {
		if !isName(n, name) {
			continue
		}
		if len(x.needle) == 0 {
			return true
		}
		x.window, x.breaks = x.window[:0], false
		value := bytes.Trim(field[bytes.IndexByte(field, ':')+1:], " \t\r\n")
		if x.addField(value) && x.found() {
			return true
		}
	}
	return false
}

// headerRange searches the field names and decoded values of a header. It reads the header in
// pieces, which end between two fields unless a field is too long.
func (x *Matcher) headerRange(r Range, mail io.ReaderAt) (bool, error) {
	x.window, x.breaks = x.window[:0], false
	for at := r.Start; at < r.End; {
		piece, err := x.readHeader(mail, at, r.End)
		if err != nil || x.headerPiece(piece) {
			return err == nil, err
		}
		at += int64(len(piece))
	}
	return false, nil
}

// lastFieldEnd returns the end of the last field in b that is certainly complete. The field after
// it may be cut off at the end of b. If b has only one field, lastFieldEnd returns len(b).
func lastFieldEnd(b []byte) int {
	for end := len(b) - 1; end > 0; {
		end = bytes.LastIndexByte(b[:end], '\n')
		if end < 0 {
			break
		}
		if c := b[end+1]; c != ' ' && c != '\t' {
			return end + 1
		}
	}
	return len(b)
}

// headerPiece searches one or more fields.
func (x *Matcher) headerPiece(b []byte) bool {
	if !isEncoded(b) && isASCII(b) {
		return x.addField(b) && x.found()
	}
	for len(b) > 0 {
		field := b[:fieldLen(b)]
		b = b[len(field):]
		if x.addField(field) && x.found() {
			return true
		}
	}
	return false
}

// isEncoded reports whether header fields may have encoded words (RFC 2047) or parameters in a form
// of RFC 2231.
func isEncoded(b []byte) bool { return bytes.Contains(b, []byte("=?")) || hasSections(b) }

// addField appends fields to x.window: unfolded, decoded and in the form of foldText. Fields that
// are encoded (isEncoded) or not ASCII must be added one by one. addField returns false if the
// needle cannot be in the fields.
func (x *Matcher) addField(b []byte) bool {
	switch {
	case isEncoded(b) || !isASCII(b):
		x.window = append(foldText(x.window, DecodeHeader(string(b))), '\n')
		if hasSections(b) {
			x.window = appendSections(x.window, b)
		}
		return true
	case !x.ascii:
		x.window = x.window[:0]
		return false
	}
	kept := len(x.window)
	for {
		i := bytes.IndexByte(b, '\n')
		if i < 0 || i+1 == len(b) {
			break
		}
		line := b[:i+1]
		if c := b[i+1]; c == ' ' || c == '\t' { // a folded line
			line = bytes.TrimSuffix(line[:i], []byte{'\r'})
		}
		x.window = append(x.window, line...)
		b = b[i+1:]
	}
	x.window = append(x.window, b...)
	lower(x.window[kept:])
	return true
}

// readHeader reads the piece of a header that begins at an offset, into x.block.
func (x *Matcher) readHeader(mail io.ReaderAt, at, end int64) (piece []byte, err error) {
	n := int(min(end-at, matchBlock))
	x.block = slices.Grow(x.block[:0], n)[:n]
	err = readAt(mail, x.block, at)
	if int64(n) < end-at {
		n = lastFieldEnd(x.block)
	}
	return x.block[:n], err
}
