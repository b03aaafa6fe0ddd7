package imapwire

import (
	"math"

	"github.com/emersion/go-imap/v2"
)

// fetchSection reads the section in brackets after the name of an item, as in BODY[TEXT].
func (d *Decoder) fetchSection(f *FetchItems, name string) {
	var s FetchSection
	switch name {
	case "BODY":
	case "BODY.PEEK":
		s.Peek = true
	case "BINARY":
		s.Kind = SectionBinary
	case "BINARY.PEEK":
		s.Kind, s.Peek = SectionBinary, true
	case "BINARY.SIZE":
		s.Kind, s.Peek = SectionBinarySize, true
	default:
		d.syntax("unknown FETCH item")
	}
	d.expect('[')
	d.partPath(&s)
	d.expect(']')
	if s.Kind != SectionBinarySize && d.accept('<') {
		s.Partial = d.partial()
	}
	d.addSection(f, s)
}

// partPath reads the text between the brackets: part numbers and, for BODY, a specifier.
func (d *Decoder) partPath(s *FetchSection) {
	for isDigit(d.peek()) {
		n := d.nzNumber()
		if len(s.Part) == maxPartDepth || int64(n) > math.MaxInt32 {
			d.syntax("section has too many part numbers")
		}
		s.Part = append(s.Part, int(n))
		if !d.accept('.') {
			return
		}
	}
	switch {
	case s.Part == nil && d.peek() == ']': // the whole message
	case s.Kind == SectionBody:
		d.specifier(s)
	default:
		d.syntax("malformed section")
	}
}

// specifier reads HEADER, HEADER.FIELDS, HEADER.FIELDS.NOT, TEXT or MIME. MIME is valid only after
// a part number.
func (d *Decoder) specifier(s *FetchSection) {
	switch upper(d.take(isAtomChar)) {
	case "HEADER":
		s.Specifier = imap.PartSpecifierHeader
	case "TEXT":
		s.Specifier = imap.PartSpecifierText
	case "MIME":
		if len(s.Part) == 0 {
			d.syntax("MIME needs a part number")
		}
		s.Specifier = imap.PartSpecifierMIME
	case "HEADER.FIELDS":
		s.Specifier = imap.PartSpecifierHeader
		s.HeaderFields = d.headerList()
	case "HEADER.FIELDS.NOT":
		s.Specifier = imap.PartSpecifierHeader
		s.HeaderFieldsNot = d.headerList()
	default:
		d.syntax("malformed section")
	}
}

// headerList reads SP "(" field *(SP field) ")".
func (d *Decoder) headerList() (fields []string) {
	d.sp()
	d.list(false, func() {
		name := d.astring()
		if name == "" || len(fields) == maxHeaderFields {
			d.syntax("a header field is empty, or there are too many")
		}
		d.countText(name)
		fields = append(fields, name)
	})
	return fields
}

// partial reads offset "." size ">".
func (d *Decoder) partial() *imap.SectionPartial {
	p := &imap.SectionPartial{Offset: d.number64()}
	d.expect('.')
	p.Size = d.number64()
	if p.Size == 0 {
		d.syntax("partial must not be empty")
	}
	d.expect('>')
	return p
}
