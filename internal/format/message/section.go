package message

import (
	"bytes"
	"iter"
	"slices"
)

// A Specifier selects a piece of a part (RFC 9051 §6.4.5).
type Specifier uint8

// The section specifiers. For HEADER.FIELDS and HEADER.FIELDS.NOT, use Header and then
// [FilterHeader].
const (
	Whole  Specifier = iota // BODY[] or BODY[n]
	Header                  // BODY[HEADER] or BODY[n.HEADER]
	Text                    // BODY[TEXT] or BODY[n.TEXT]
	MIME                    // BODY[n.MIME]
)

// Find returns the part with this number, or nil if it does not exist: the path {1, 2} is the part
// of BODY[1.2]. A mail that is not a multipart has only part 1. The empty path is the mail itself.
func (m *Message) Find(path []int) *Part {
	part := &m.Root
	atMail := true // part is the root of a mail; unless it is a multipart, it is also part 1
	for i, n := range path {
		if i > 0 && part.IsMessage() && !atMail {
			part, atMail = part.Children[0], true
		}
		switch {
		case part.IsMultipart():
			if n < 1 || n > len(part.Children) {
				return nil
			}
			part = part.Children[n-1]
		case !atMail || n != 1:
			return nil
		}
		atMail = false
	}
	return part
}

// Section returns the range of the mail that a section selects. It returns false if the part does
// not exist or lacks this piece: numbered parts have HEADER and TEXT only if they embed a mail, and
// MIME needs a part number.
func (m *Message) Section(path []int, spec Specifier) (Range, bool) {
	part := m.Find(path)
	if part == nil {
		return Range{}, false
	}
	mail := &m.Root
	if len(path) > 0 {
		mail = nil
		if part.IsMessage() {
			mail = part.Children[0]
		}
	}
	switch spec {
	case Whole:
		if len(path) == 0 {
			return Range{0, m.Size}, true
		}
		return part.Body(), true
	case MIME:
		return part.Header(), len(path) > 0
	case Header:
		if mail != nil {
			return mail.Header(), true
		}
	case Text:
		if mail != nil {
			return mail.Body(), true
		}
	}
	return Range{}, false
}

// FilterHeader returns the fields of header that are listed in fields (HEADER.FIELDS). If exclude
// is true, it returns all other fields instead (HEADER.FIELDS.NOT). The returned fields are
// unchanged, and a blank line follows them. The case of names does not matter.
func FilterHeader(header []byte, fields []string, exclude bool) []byte {
	out := make([]byte, 0, min(len(header), 1024))
	for name, field := range headerFields(header) {
		if slices.ContainsFunc(fields, func(f string) bool { return isName(name, f) }) != exclude {
			out = append(out, field...)
		}
	}
	if n := len(out); n > 0 && out[n-1] != '\n' {
		// The mail ends in the middle of its header: end the field before the blank line.
		out = append(out, "\r\n"...)
	}
	return append(out, "\r\n"...)
}

// fieldLen returns the length of the first header field of b with its folded lines. b must not be
// empty.
func fieldLen(b []byte) int {
	n := 0
	for {
		i := bytes.IndexByte(b[n:], '\n')
		if i < 0 {
			return len(b)
		}
		n += i + 1
		if n == len(b) || b[n] != ' ' && b[n] != '\t' || isBlankLine(b[:n]) {
			return n
		}
	}
}

// byteOrderMark is the start of files, also of mails, that some programs save as UTF-8.
var byteOrderMark = []byte("\ufeff")

// fieldName returns the name of a header field, or nil if the line is not a field. White space
// before the colon is accepted (RFC 5322 §4.5).
func fieldName(field []byte) []byte {
	if len(field) > 0 && field[0] == byteOrderMark[0] {
		field = bytes.TrimPrefix(field, byteOrderMark)
	}
	for i, c := range field {
		switch {
		case c == ':':
			return bytes.TrimRight(field[:i], " \t")
		case c <= ' ' && c != ' ' && c != '\t' || c >= 0x7f:
			return nil
		}
	}
	return nil
}

func isBlankLine(line []byte) bool {
	return len(line) == 1 && line[0] == '\n' || len(line) == 2 && line[0] == '\r' && line[1] == '\n'
}

// headerFields returns the names and whole texts of the fields before the first blank line. The name
// is nil for a line that is not a field.
func headerFields(header []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, field []byte) bool) {
		for len(header) > 0 {
			field := header[:fieldLen(header)]
			header = header[len(field):]
			if isBlankLine(field) || !yield(fieldName(field), field) {
				return
			}
		}
	}
}

func isName(name []byte, want string) bool {
	return len(name) == len(want) && bytes.EqualFold(name, []byte(want))
}
