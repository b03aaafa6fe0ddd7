package message

import (
	"cmp"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	maxPreview  = 200     // characters (RFC 8970 §3.1)
	excerptSize = 8 << 10 // octets of text that suffice for the preview; a quotation may come first
)

// A plainExcerpt is the start of a plain text's body.
type plainExcerpt struct {
	part *Part
	buf  []byte
	// followsHTML means that the text comes after the HTML instead of being an alternative to it, like
	// the footer of a mailing list.
	followsHTML bool
}

func (e *plainExcerpt) text() string {
	if e.part == nil {
		return ""
	}
	return e.part.decodeText(e.buf[:min(int64(len(e.buf)), e.part.Body().Len())])
}

// excerptFrom starts an excerpt of part if it is the first HTML text, or the first plain text that
// is not blank. The cover of a forwarded mail may be.
func (p *Parser) excerptFrom(part *Part) {
	switch {
	case part.isHTML() && p.html.part == nil:
		p.html.part = part
	case !part.isHTML() && onlySpace(p.plain.text()):
		followsHTML := p.html.part != nil && !p.inAlternativeTo(p.html.part)
		p.plain = plainExcerpt{part: part, buf: p.plain.buf[:0], followsHTML: followsHTML}
	}
}

// inAlternativeTo reports whether the current part and an earlier one are in the same
// multipart/alternative.
func (p *Parser) inAlternativeTo(earlier *Part) bool {
	for i := range p.stack {
		open := p.stack[i].part
		if open.IsMultipart() && open.Subtype == "alternative" && open.HeaderStart < earlier.HeaderStart {
			return true
		}
	}
	return false
}

// addToExcerpt keeps a piece of a part's body if the preview may need it.
func (p *Parser) addToExcerpt(part *Part, b []byte) {
	if part == p.plain.part {
		room := excerptSize - len(p.plain.buf)
		p.plain.buf = append(p.plain.buf, b[:min(len(b), room)]...)
	}
	for part == p.html.part && !p.html.done {
		b = p.html.fill(b)
		if len(b) == 0 {
			return
		}
		if p.html.decoded == 0 && previewOf(p.plain.text()) != "" {
			p.html.done = true // an earlier plain text has the preview
			return
		}
		p.html.decodeBlock()
	}
}

// preview returns the start of the mail's text on one line, without quotations. It prefers the
// plain text to the HTML, unless the plain text is empty or only follows the HTML.
func (p *Parser) preview() string {
	plain := previewOf(p.plain.text())
	if plain != "" && !p.plain.followsHTML {
		return plain
	}
	return cmp.Or(previewOf(p.html.text()), plain)
}

func previewOf(text string) string { return oneLine(withoutQuotations(text)) }

// oneLine returns the first characters of text, without control characters, and with single spaces
// for runs of white space. It keeps joiners only between two other characters, where they change
// their form, as in Persian and in emoji.
func oneLine(text string) string {
	var b strings.Builder
	b.Grow(min(len(text), maxPreview))
	n, gap := 0, false
	joiner := rune(0) // follows the last character, not yet written
	for _, r := range text {
		switch {
		case ' ' < r && r < 0x7f:
		case r == '\u200c' || r == '\u200d':
			joiner = r
			continue
		case r == utf8.RuneError || r == '\u00ad' || r == '\u034f' || r == '\ufeff' || '\u200b' <= r && r <= '\u200f':
			continue // also the invisible characters at the start of many newsletters
		case unicode.IsSpace(r):
			gap, joiner = n > 0, 0
			continue
		case unicode.IsControl(r):
			continue
		}
		if joiner != 0 && n > 0 && !gap {
			if n+1 >= maxPreview {
				break
			}
			b.WriteRune(joiner)
			n++
		}
		joiner = 0
		if gap {
			if n+1 >= maxPreview {
				break
			}
			b.WriteByte(' ')
			n++
			gap = false
		}
		if n == maxPreview {
			break
		}
		b.WriteRune(r)
		n++
	}
	return b.String()
}

// decodeText returns a piece of the part's body as UTF-8.
func (p *Part) decodeText(body []byte) string {
	if t := p.transfer(); t == base64Transfer || t == quotedPrintable {
		d := transferDecoder{transfer: t}
		body = d.finish(d.decode(make([]byte, 0, len(body)), body))
	}
	return p.charset().text(body)
}
