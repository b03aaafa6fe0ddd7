package message

import (
	"bytes"
	"html"
	"unicode/utf8"
)

// addValue reads the value of an attribute up to its end or a character reference. It returns the
// number of octets read.
func (h *htmlText) addValue(src []byte) int {
	var n int
	switch {
	case h.quote == 0:
		for n < len(src) && src[n] > ' ' && src[n] != '>' && (src[n] != '&' || !h.wanted) {
			n++
		}
		if h.wanted {
			h.values.add(src[:n], '>')
		}
	case h.wanted:
		n = h.values.add(src, h.quote)
	default:
		if n = bytes.IndexByte(src, h.quote); n < 0 {
			n = len(src)
		}
	}
	if len(h.values.b) > maxHTMLValues {
		h.spill()
	}
	switch {
	case n == len(src):
		return n
	case h.wanted && src[n] == '&':
		h.entity = append(h.entity, '&')
		return n + 1
	}
	h.endValue()
	h.state = htmlInTag
	if h.quote != 0 {
		n++
	}
	return n
}

func (h *htmlText) endValue() {
	if !h.wanted {
		return
	}
	if h.layout != nil {
		h.layout.value(h.name, h.values.b)
		h.values = textLine{b: h.values.b[:0]}
		return
	}
	h.values = textLine{b: append(h.values.b, '\n')}
	if h.spilled {
		h.spill()
		h.spilled = false
	}
}

// spill moves the values of attributes to the text. Before the end of the document, this divides
// the text into two lines, so it is done only if the values need too much memory.
func (h *htmlText) spill() {
	if !h.spilled {
		h.text.b = append(h.text.b, '\n')
	}
	h.text.b = append(h.text.b, h.values.b...)
	h.values.b = h.values.b[:0]
	h.spilled = true
}

// addEntity reads the next octet of a character reference, or finds that the reference has ended
// before c. It returns the number of octets read.
func (h *htmlText) addEntity(c byte) int {
	n := 0
	if isLetter(c) || c-'0' < 10 || c == '#' || c == ';' {
		h.entity = append(h.entity, c)
		if c != ';' && len(h.entity) < maxHTMLEntity {
			return 1
		}
		n = 1
	}
	h.endEntity(c)
	return n
}

// endEntity adds the character of a reference to the text or value. next is the octet after the
// reference, or the semicolon that ended it.
func (h *htmlText) endEntity(next byte) {
	line, text := &h.text, ""
	switch string(h.entity) {
	case "&nbsp;": // the most frequent ones, without allocating memory
		text = " "
	case "&amp;":
		text = "&"
	default:
		text = html.UnescapeString(string(h.entity))
	}
	if h.state == htmlInValue {
		line = &h.values
		// Parameters of a URL are not character references, for example &copy=1.
		if next != ';' && (next == '=' || utf8.RuneCountInString(text) > 1) {
			text = string(h.entity)
		}
	}
	h.entity = h.entity[:0]
	for _, r := range text {
		switch {
		case r <= ' ' || r == '\u00a0':
			line.gap = true
		case r != '\u00ad':
			line.word(string(r))
		}
	}
}
