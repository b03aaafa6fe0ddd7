package message

import (
	"bytes"
)

// An htmlText extracts the text of HTML that arrives in pieces of any size, for SEARCH and for
// previews. It reads broken HTML as browsers do. Unlike the tokenizer of golang.org/x/net/html, it
// does not keep whole tokens in memory, because they may be very long
// (docs/internals/design/new-mail.md#previews-of-html).
type htmlText struct {
	layout *htmlLayout // nil: the text is for SEARCH

	text    textLine
	values  textLine // of attributes, each with a line end
	spilled bool     // the beginning of the current value is in text already

	state   htmlState
	closing bool   // the current tag is an end tag
	name    []byte // of the current tag or attribute, in lower case, at most maxHTMLName octets
	raw     string // the end of the current script or style, such as "</style"
	matched int    // octets of raw, or hyphens of a comment's end, just read
	quote   byte   // around the current value, or 0
	wanted  bool   // the current value is searched
	entity  []byte // the current character reference, from its &
}

type htmlState uint8

const (
	htmlInText      htmlState = iota
	htmlTagOpen               // after <
	htmlEndTagOpen            // after </
	htmlDeclaration           // after <! or <!-
	htmlComment
	htmlBogusComment // ends with the next >
	htmlTagName
	htmlInTag
	htmlAttribute
	htmlAfterAttribute
	htmlBeforeValue
	htmlInValue
	htmlRaw // in a script or style
)

const (
	maxHTMLName   = 10      // the longest name that makes a difference: blockquote
	maxHTMLEntity = 40      // longer than all names of characters
	maxHTMLValues = 1 << 20 // octets of values kept for the end of the text
)

var nbsp = []byte("&nbsp;")

// add reads the next piece of HTML.
func (h *htmlText) add(src []byte) {
	for i := 0; i < len(src); {
		if len(h.entity) > 0 {
			i += h.addEntity(src[i])
			continue
		}
		switch h.state {
		case htmlInText:
			i += h.text.add(src[i:], '<')
			if i < len(src) {
				if bytes.HasPrefix(src[i:], nbsp) { // the most frequent character reference
					h.text.gap = true
					i += len(nbsp)
					continue
				}
				if src[i] == '&' {
					h.entity = append(h.entity, '&')
				} else {
					h.state = htmlTagOpen
					i += h.shortName(src[i+1:])
				}
				i++
			}
		case htmlInValue:
			i += h.addValue(src[i:])
		case htmlTagName, htmlAttribute:
			i += h.addName(src[i:])
		case htmlInTag:
			i += h.attributes(src[i:])
		case htmlComment:
			i += h.skipComment(src[i:])
		case htmlRaw:
			i += h.skipRaw(src[i:])
		case htmlBogusComment:
			end := bytes.IndexByte(src[i:], '>')
			if end < 0 {
				return
			}
			i += end + 1
			h.state = htmlInText
		default:
			if h.markup(src[i]) {
				i++
			}
		}
	}
}

// reset prepares h for another document, and keeps its memory.
func (h *htmlText) reset() {
	*h = htmlText{values: textLine{b: h.values.b[:0]}, name: h.name[:0], entity: h.entity[:0]}
}

// skipComment skips a comment up to its end, --> or --!>. It returns the number of octets read.
func (h *htmlText) skipComment(src []byte) int {
	for i := 0; i < len(src); i++ {
		if h.matched == 0 {
			next := bytes.IndexByte(src[i:], '-')
			if next < 0 {
				break
			}
			i += next
		}
		switch c := src[i]; {
		case c == '-':
			h.matched = min(h.matched+1, 2)
		case h.matched == 2 && c == '>':
			h.state = htmlInText
			return i + 1
		case h.matched < 2 || c != '!':
			h.matched = 0
		}
	}
	return len(src)
}

// skipRaw skips a script or style up to the name in its end tag. It returns the number of octets
// read.
func (h *htmlText) skipRaw(src []byte) int {
	for i := 0; i < len(src); i++ {
		if h.matched == 0 {
			next := bytes.IndexByte(src[i:], '<')
			if next < 0 {
				break
			}
			i += next
		}
		c := src[i]
		switch {
		case h.matched == len(h.raw) && (c <= ' ' || c == '/' || c == '>'):
			h.raw, h.closing, h.state = "", true, htmlInTag
			return i
		case h.matched < len(h.raw) && (c == h.raw[h.matched] || isLetter(c) && c|0x20 == h.raw[h.matched]):
			h.matched++
		case c == '<':
			h.matched = 1
		default:
			h.matched = 0
		}
	}
	return len(src)
}

// finish ends the document. If the document breaks off within a character reference or after a "<",
// finish adds this piece to the text. Then it adds the values of attributes.
func (h *htmlText) finish() {
	if len(h.entity) > 0 {
		h.endEntity(0)
	}
	switch h.state {
	case htmlTagOpen:
		h.text.word("<")
	case htmlInValue:
		h.endValue()
	}
	if len(h.values.b) > 0 {
		h.spill()
	}
	if h.layout != nil {
		h.layout.endParagraph(&h.text)
	}
}
