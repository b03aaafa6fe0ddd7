package message

import (
	"bytes"
	"slices"
)

// maxBoundary is the longest boundary recognised. RFC 2046 §5.1.1 allows 70 octets.
const maxBoundary = 500

// begin starts a part whose header begins at the offset.
func (p *Parser) begin(part *Part, offset int64, isMail bool) {
	part.HeaderStart = offset
	p.stack = append(p.stack, frame{part: part, isMail: isMail, fieldsAt: offset})
	p.parts++
	p.header.reset(p.limits.Field, min(p.limits.Header, p.budget))
}

// endHeader ends the header of the innermost open part at the offset, and reads its fields. These
// fields decide whether a body, child parts or an embedded mail follows.
func (p *Parser) endHeader(offset int64) {
	f := p.top()
	part := f.part
	part.BodyStart = offset
	f.state = inBody
	f.linesAt = p.lines

	p.header.end()
	inDigest := false
	if n := len(p.stack); n > 1 && !f.isMail {
		inDigest = p.stack[n-2].part.Subtype == "digest" // RFC 2046 §5.1.5: mails by default
	}
	boundary := p.header.content(part, inDigest)
	p.budget -= p.header.kept() + len(part.Params)*paramCost + len(part.DispositionParams)*paramCost
	if f.isMail {
		envelope := p.header.envelope()
		p.budget -= len(envelope)
		if n := len(p.stack); n > 1 {
			p.stack[n-2].part.Envelope = envelope
		} else {
			p.message.Envelope = envelope
			p.header.facts(p.message)
		}
	}

	mayNest := len(p.stack) < p.limits.Depth && p.parts < p.limits.Parts
	switch {
	case part.IsMultipart():
		if mayNest && len(boundary) > 0 && len(boundary) <= maxBoundary {
			f.boundary = string(boundary)
			p.boundaries++
		}
	case part.IsMessage():
		if mayNest {
			mail := new(Part)
			part.Children = []*Part{mail}
			p.begin(mail, offset, true)
		}
	case part.Type == "text" && part.Disposition != "attachment":
		p.excerptFrom(part)
	}
}

// endHeaders ends all open headers when a boundary or the end of the mail cuts them off.
func (p *Parser) endHeaders() {
	for p.top().state == inHeader {
		p.endHeader(p.offset)
	}
}

// delimiter returns the index of the open part whose boundary the line is, and whether it is the
// closing boundary. If several parts have this boundary, the innermost counts. The index is -1 if
// the line is not a boundary.
func (p *Parser) delimiter(line []byte) (i int, closing bool) {
	if len(line) < 3 || line[0] != '-' || line[1] != '-' {
		return -1, false
	}
	line = bytes.TrimRight(line[2:], " \t\r\n") // transport padding (RFC 2046 §5.1.1)
	i = -1
	for j, open := range slices.Backward(p.stack) {
		b := open.boundary
		if b == "" || len(line) < len(b) || string(line[:len(b)]) != b {
			continue
		}
		rest := line[len(b):]
		end := bytes.HasPrefix(rest, []byte("--"))
		if len(rest) == 0 || end && len(rest) == 2 {
			return j, end
		}
		// Text may follow the boundary on its line (RFC 2046 §5.1.1), unless it could be a part of a longer
		// boundary, such as the 1 of "--part1".
		if i < 0 && (end || rest[0] == ' ' || rest[0] == '\t') {
			i, closing = j, end
		}
	}
	return i, closing
}

// endPartsOf handles a boundary line of the multipart at index i: it ends the open part, and begins
// the next one unless the boundary is the closing one. If the limit of parts is reached, it returns
// false and ignores all boundaries from then on: this line and the rest of the mail are body.
func (p *Parser) endPartsOf(i int, closing bool, line []byte) bool {
	if !closing && p.parts >= p.limits.Parts {
		for j := range p.stack {
			p.stack[j].boundary = ""
		}
		p.boundaries = 0
		return false
	}
	p.endHeaders()
	eol := int64(0) // length of the line end before the boundary, which belongs to the boundary
	if p.tail[1] == '\n' {
		eol = 1
		if p.tail[0] == '\r' {
			eol = 2
		}
	}
	p.end(i+1, p.offset-eol)
	f := p.top()
	p.take(line)
	if closing {
		f.boundary = ""
		p.boundaries--
		return true
	}
	part := new(Part)
	f.part.Children = append(f.part.Children, part)
	p.begin(part, p.offset, false)
	return true
}

// end ends all open parts from index i on. The offset may be lower than the start of an empty body.
// Then the part is moved, so that it stays inside its parent.
func (p *Parser) end(i int, offset int64) {
	limit := p.offset
	for j := i; j < len(p.stack); j++ {
		f := &p.stack[j]
		part := f.part
		part.HeaderStart = min(part.HeaderStart, limit)
		part.BodyStart = min(part.BodyStart, limit)
		part.End = min(max(part.BodyStart, offset), limit)
		limit = part.End
		part.Lines = p.lines - f.linesAt
		if part.End < p.offset {
			part.Lines--
		}
		part.Lines = max(part.Lines, 0)
		if f.boundary != "" {
			p.boundaries--
		}
		if len(part.Children) == 0 && (part.IsMultipart() || part.IsMessage()) {
			part.Children = []*Part{part.wholeBody()}
			if part.IsMessage() {
				part.Envelope = []byte(emptyEnvelope)
			}
		}
	}
	p.stack = p.stack[:i]
}

// wholeBody returns the whole body of p as one text part. It is the only child of a multipart
// without boundaries, or of an embedded mail that was not parsed because of the limits:
// BODYSTRUCTURE cannot express a part without children there.
func (p *Part) wholeBody() *Part {
	return &Part{
		Type: "text", Subtype: "plain", Params: defaultParams(), Encoding: "7bit",
		HeaderStart: p.BodyStart, BodyStart: p.BodyStart, End: p.End, Lines: p.Lines,
	}
}

// defaultParams returns the parameters of a part without Content-Type (RFC 2045 §5.2).
func defaultParams() []Param { return []Param{{"charset", "us-ascii"}} }
