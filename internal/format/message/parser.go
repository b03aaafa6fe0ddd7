package message

import "bytes"

// A Parser turns the bytes of a mail into a Message in one pass. The bytes may be written in pieces
// of any size, and the result does not depend on their sizes. Use NewParser.
type Parser struct {
	limits Limits
	budget int // octets left before limits.Total

	offset int64   // octets processed, without those in line
	lines  int64   // LFs among them
	tail   [2]byte // the last two octets processed: the line end before a boundary belongs to the boundary
	hasNUL bool

	atLineStart bool   // the next octet belongs to a line whose kind is not known yet
	line        []byte // the start of this line, shorter than lineStart
	stack       []frame
	boundaries  int // number of multiparts in stack whose boundaries are recognised
	parts       int
	header      header // the header of the innermost open part, while it is read

	message *Message
	plain   plainExcerpt
	html    htmlExcerpt
}

// lineStart is the number of octets that suffice to tell the kind of a line: boundary, blank line
// or header field. The rest of a longer line is processed in pieces.
const lineStart = 1024

// A frame is an open part: it has begun but not ended.
type frame struct {
	part     *Part
	state    state
	isMail   bool   // part is the root of a mail, so its header has the envelope
	boundary string // of an open multipart, otherwise ""
	linesAt  int64  // Parser.lines at the start of the body
	fieldsAt int64  // offset at which the first header field is expected
}

type state uint8

const (
	inHeader state = iota
	inBody         // also the text before, between and after the parts of a multipart
)

// NewParser returns a Parser for one mail.
func NewParser(limits Limits) *Parser {
	p := &Parser{limits: limits.withDefaults()}
	p.Reset()
	return p
}

// Reset prepares the Parser for another mail and keeps its buffers.
func (p *Parser) Reset() {
	*p = Parser{
		limits:  p.limits,
		budget:  p.limits.Total,
		line:    p.line[:0],
		stack:   p.stack[:0],
		header:  header{buf: p.header.buf[:0], fields: p.header.fields[:0]},
		message: new(Message),
		plain:   plainExcerpt{buf: p.plain.buf[:0]},
		html:    htmlExcerpt{block: p.html.block[:0]},
	}
	p.begin(&p.message.Root, 0, true)
	p.atLineStart = true
}

// Write processes the next piece of the mail. It never fails and does not keep b.
func (p *Parser) Write(b []byte) (int, error) {
	n := len(b)
	if !p.hasNUL {
		p.hasNUL = bytes.IndexByte(b, 0) >= 0
	}
	for len(b) > 0 {
		if p.atLineStart {
			b = p.takeLineStart(b)
		} else {
			b = p.takeRest(b)
		}
	}
	return n, nil
}

// Finish ends the mail and returns its structure. Afterwards, only Reset may be called.
func (p *Parser) Finish() *Message {
	if len(p.line) > 0 {
		p.takeLine(p.line, true)
	}
	p.endHeaders()
	p.end(0, p.offset)
	m := p.message
	p.message = nil
	m.Size = p.offset
	m.HasNUL = p.hasNUL
	m.Preview = p.preview()
	return m
}

// takeLineStart collects the start of a line until its kind is known. It returns the rest of b.
func (p *Parser) takeLineStart(b []byte) []byte {
	if p.top().state == inBody && len(p.line) == 0 && (p.boundaries == 0 || b[0] != '-') {
		p.atLineStart = false
		return b
	}
	n := min(len(b), lineStart-len(p.line))
	i := bytes.IndexByte(b[:n], '\n')
	if i >= 0 {
		n = i + 1
	}
	whole := i >= 0
	if len(p.line) == 0 && (whole || n == lineStart) {
		p.takeLine(b[:n], whole) // the usual case: no copy needed
	} else {
		p.line = append(p.line, b[:n]...)
		if !whole && len(p.line) < lineStart {
			return nil
		}
		p.takeLine(p.line, whole)
		p.line = p.line[:0]
	}
	p.atLineStart = whole
	return b[n:]
}

// takeRest processes octets that are not at the start of a line. It returns the rest of b.
func (p *Parser) takeRest(b []byte) []byte {
	if p.top().state == inHeader {
		i := bytes.IndexByte(b, '\n')
		if i >= 0 {
			p.atLineStart = true
			p.header.add(b[:i+1])
			p.take(b[:i+1])
			return b[i+1:]
		}
		p.header.add(b)
		p.take(b)
		return nil
	}
	n := len(b)
	if p.boundaries > 0 {
		switch i := bytes.Index(b, []byte("\n--")); {
		case i >= 0:
			n = i + 1
			p.atLineStart = true
		case b[n-1] == '\n':
			p.atLineStart = true
		case n > 1 && b[n-2] == '\n' && b[n-1] == '-':
			n--
			p.atLineStart = true
		}
	}
	p.take(b[:n])
	return b[n:]
}

// takeLine processes a line according to its kind. If whole is false, line has only the first
// lineStart octets of the line.
func (p *Parser) takeLine(line []byte, whole bool) {
	if whole && p.boundaries > 0 {
		if i, closing := p.delimiter(line); i >= 0 && p.endPartsOf(i, closing, line) {
			return
		}
	}
	for p.top().state == inHeader {
		f := p.top()
		if isBlankLine(line) {
			p.take(line)
			p.endHeader(p.offset)
			return
		}
		if f.isMail && p.offset == f.fieldsAt && len(bytes.TrimLeft(line, " \t\r\n")) == 0 {
			p.take(line) // the "original message" of Gmail starts with a line of spaces
			f.fieldsAt = p.offset
			return
		}
		name := fieldName(line)
		if name == nil && p.offset == f.fieldsAt && !(f.isMail && isFromLine(line)) {
			// This line is text, but the first header field is expected here: so the part has no
			// header. Later lines without a field name are skipped, so that one bad line does not
			// turn the rest of the header into text.
			p.endHeader(p.offset)
			continue
		}
		if line[0] == ' ' || line[0] == '\t' {
			p.header.add(line)
		} else {
			p.header.begin(name, f.isMail)
			if name != nil {
				p.header.add(line[bytes.IndexByte(line, ':')+1:])
			}
		}
		p.take(line)
		return
	}
	p.take(line)
}

// isFromLine reports whether the line is the separator before a mail in an mbox file.
func isFromLine(line []byte) bool {
	return bytes.HasPrefix(line, []byte("From ")) || bytes.HasPrefix(line, []byte(">From "))
}

// take counts octets, and keeps the start of a text for the preview.
func (p *Parser) take(b []byte) {
	if n := len(b); n > 1 {
		p.tail = [2]byte{b[n-2], b[n-1]}
	} else if n == 1 {
		p.tail = [2]byte{p.tail[1], b[0]}
	}
	p.offset += int64(len(b))
	p.lines += int64(bytes.Count(b, []byte{'\n'}))
	if f := p.top(); f.state == inBody {
		p.addToExcerpt(f.part, b)
	}
}

func (p *Parser) top() *frame { return &p.stack[len(p.stack)-1] }
