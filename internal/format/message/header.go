package message

import "bytes"

// A field is a header field that this package reads.
type field uint8

const (
	fieldOther field = iota
	fieldDate
	fieldSubject
	fieldFrom
	fieldSender
	fieldReplyTo
	fieldTo
	fieldCc
	fieldBcc
	fieldInReplyTo
	fieldMessageID
	fieldReferences
	fieldContentType
	fieldContentEncoding
	fieldContentID
	fieldContentDescription
	fieldContentDisposition
	fieldContentLanguage
	fieldContentLocation
	fieldContentMD5
)

// A header collects the raw values of the fields that this package reads (see field) from one
// header, up to its limits.
type header struct {
	buf        []byte
	fields     []span
	current    field
	seen       uint32 // bit set of the fields found
	headerLeft int    // octets left before the limit of the header
	fieldLeft  int    // octets left before the limit of the current field
	limit      int    // octets kept of each field
}

// maxFields is the number of kept fields after which further repetitions of To, Cc and Bcc are
// dropped. The first field of each name is still kept.
const maxFields = 1000

// A span is the position of a field's value in header.buf.
type span struct {
	field      field
	start, end int
}

func (h *header) reset(fieldLimit, headerLimit int) {
	*h = header{buf: h.buf[:0], fields: h.fields[:0], limit: fieldLimit, headerLeft: max(headerLimit, 0)}
}

// begin starts the field with this name. ofMail distinguishes the header of a mail from that of a
// part, of which only the Content-* fields are kept. If a field occurs again, only the first one
// counts, except that all To, Cc and Bcc fields are kept.
func (h *header) begin(name []byte, ofMail bool) {
	h.end()
	f := fieldNamed(name)
	switch {
	case f == fieldOther || !ofMail && f < fieldContentType:
		return
	case h.has(f) && (f != fieldTo && f != fieldCc && f != fieldBcc || len(h.fields) >= maxFields):
		return
	case h.headerLeft == 0:
		return // the field then counts as missing, not as empty
	}
	h.seen |= 1 << f
	h.current = f
	h.fieldLeft = h.limit
	h.fields = append(h.fields, span{field: f, start: len(h.buf)})
}

// add appends b to the current field's value.
func (h *header) add(b []byte) {
	if h.current == fieldOther {
		return
	}
	b = b[:min(len(b), h.fieldLeft, h.headerLeft)]
	h.fieldLeft -= len(b)
	h.headerLeft -= len(b)
	h.buf = append(h.buf, b...)
}

// end ends the current field and unfolds its value.
func (h *header) end() {
	if h.current == fieldOther {
		return
	}
	h.current = fieldOther
	s := &h.fields[len(h.fields)-1]
	value := bytes.Trim(unfold(h.buf[s.start:s.start], h.buf[s.start:]), " \t")
	h.buf = append(h.buf[:s.start], value...)
	s.end = len(h.buf)
}

// unfold appends value to dst without its line ends (RFC 5322 §2.2.3) and NULs. Other CRs become
// spaces, because no field may contain them. dst and value may overlap if dst ends where value
// starts.
func unfold(dst, value []byte) []byte {
	for i, c := range value {
		switch c {
		case '\n', 0:
			continue
		case '\r':
			if i+1 == len(value) || value[i+1] == '\n' {
				continue
			}
			c = ' '
		}
		dst = append(dst, c)
	}
	return dst
}

// kept returns the number of octets in the collected values.
func (h *header) kept() int { return len(h.buf) }

// has reports whether the header has the field, even an empty one.
func (h *header) has(f field) bool { return h.seen&(1<<f) != 0 }

// value returns the value of a field, or nil if the field is missing.
func (h *header) value(f field) []byte {
	if !h.has(f) {
		return nil
	}
	for _, s := range h.fields {
		if s.field == f {
			return h.buf[s.start:s.end]
		}
	}
	return nil
}

// fieldNamed returns the field with this name, ignoring case.
func fieldNamed(name []byte) field {
	var buf [32]byte
	if len(name) > len(buf) {
		return fieldOther
	}
	return fieldsByName[string(appendLower(buf[:0], name))]
}

var fieldsByName = map[string]field{
	"date": fieldDate, "subject": fieldSubject, "from": fieldFrom, "sender": fieldSender, "reply-to": fieldReplyTo,
	"to": fieldTo, "cc": fieldCc, "bcc": fieldBcc,
	"in-reply-to": fieldInReplyTo, "message-id": fieldMessageID, "references": fieldReferences,
	"content-type": fieldContentType, "content-transfer-encoding": fieldContentEncoding, "content-id": fieldContentID,
	"content-description": fieldContentDescription, "content-disposition": fieldContentDisposition,
	"content-language": fieldContentLanguage, "content-location": fieldContentLocation, "content-md5": fieldContentMD5,
}

// appendLower appends b with its ASCII letters in lower case.
func appendLower(dst, b []byte) []byte {
	for _, c := range b {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		dst = append(dst, c)
	}
	return dst
}
