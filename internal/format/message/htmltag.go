package message

import "bytes"

// markup reads one octet of markup. It returns false if the caller must pass c again, because only
// the state has changed.
func (h *htmlText) markup(c byte) bool {
	switch h.state {
	case htmlTagOpen:
		h.closing, h.matched, h.name = false, 0, h.name[:0]
		switch {
		case c == '/':
			h.closing, h.state = true, htmlEndTagOpen
		case c == '!':
			h.state = htmlDeclaration
		case c == '?':
			h.state = htmlBogusComment
		case isLetter(c):
			h.state = htmlTagName
			return false
		default:
			h.text.word("<")
			h.state = htmlInText
			return false
		}
	case htmlEndTagOpen:
		h.state = htmlBogusComment
		if isLetter(c) {
			h.state = htmlTagName
		}
		return false
	case htmlDeclaration:
		if c != '-' {
			h.state = htmlBogusComment
			return false
		}
		h.matched++
		if h.matched == 2 {
			h.state = htmlComment
		}
	case htmlAfterAttribute:
		switch {
		case c == '=':
			h.state = htmlBeforeValue
		case c > ' ':
			h.state = htmlInTag
			return false
		}
	case htmlBeforeValue:
		switch {
		case c <= ' ':
		case c == '>':
			h.state = htmlInTag
			return false
		default:
			h.state, h.quote = htmlInValue, 0
			h.wanted = !h.closing && h.isWanted()
			if c != '"' && c != '\'' {
				return false
			}
			h.quote = c
		}
	}
	return true
}

func isLetter(c byte) bool { return c|0x20-'a' < 26 }

// shortName reads the whole name of a tag in one step. src begins after the <. The result is the
// number of octets read, or 0 if the name is incomplete or long, which is rare.
func (h *htmlText) shortName(src []byte) int {
	start := 0
	if len(src) > 0 && src[0] == '/' {
		start = 1
	}
	end := start
	for end < len(src) && isLetter(src[end]) {
		end++
	}
	if end == start || end-start > maxHTMLName || end == len(src) || src[end] != '>' && src[end] != ' ' {
		return 0
	}
	h.closing = start == 1
	h.name = appendLower(h.name[:0], src[start:end])
	h.tag()
	h.state = htmlInTag
	return end
}

// addName reads the name of a tag or attribute up to its end. It returns the number of octets read.
func (h *htmlText) addName(src []byte) int {
	n := 0
	for n < len(src) && src[n] > ' ' && src[n] != '/' && src[n] != '>' && (src[n] != '=' || h.state == htmlTagName) {
		n++
	}
	// Keep only the start of a long name: the names that have a meaning here are shorter.
	h.name = appendLower(h.name, src[:min(n, maxHTMLName+1-len(h.name))])
	if n == len(src) {
		return n
	}
	if h.state == htmlTagName {
		h.tag()
		h.state = htmlInTag
	} else {
		h.state = htmlAfterAttribute
	}
	return n
}

// attributes reads a tag after its name. It stops at the end of the tag, or within an attribute
// that the method attribute has not read whole. It returns the number of octets read.
func (h *htmlText) attributes(src []byte) int {
	for i := 0; i < len(src); {
		switch c := src[i]; {
		case c <= ' ' || c == '/':
			i++
		case c == '>':
			h.state, h.matched = htmlInText, 0
			if h.raw != "" {
				h.state = htmlRaw
			}
			return i + 1
		default:
			n := h.attribute(src[i:])
			i += n
			if h.state != htmlInTag {
				return i
			}
			if n > 0 {
				continue
			}
			h.name = appendLower(h.name[:0], src[i:i+1])
			h.state = htmlAttribute
			return i + 1
		}
	}
	return len(src)
}

// attribute reads an attribute of the usual form name="value" in one step, which is much faster
// than octet by octet. If the value is searched, it reads only the part before the value. It
// returns the number of octets read, or 0 if the attribute has another form or is incomplete.
func (h *htmlText) attribute(src []byte) int {
	n := 1
	for n < len(src) && src[n] > ' ' && src[n] != '/' && src[n] != '>' && src[n] != '=' {
		n++
	}
	if n > 2*maxHTMLName || n+2 > len(src) || src[n] != '=' || src[n+1] != '"' {
		return 0
	}
	h.name = appendLower(h.name[:0], src[:n])
	n += 2
	if !h.closing && h.isWanted() {
		h.state, h.wanted, h.quote = htmlInValue, true, '"'
		return n
	}
	end := bytes.IndexByte(src[n:], '"')
	if end < 0 {
		return 0
	}
	return n + end + 1
}

// isWanted reports whether the value of the attribute with the current name is needed.
func (h *htmlText) isWanted() bool {
	if h.layout != nil {
		return h.layout.wants(h.name)
	}
	switch string(h.name) {
	case "alt", "title", "href":
		return true
	}
	return false
}

// tag handles the name of a tag: it may begin a script or style, or separate two words.
func (h *htmlText) tag() {
	h.raw = ""
	block := false
	switch string(h.name) {
	case "script", "style":
		if !h.closing {
			h.raw = "</" + string(h.name)
		}
	case "address", "article", "aside", "audio", "blockquote", "body", "br", "button", "canvas", "caption", "center", "dd", "details",
		"dialog", "dir", "div", "dl", "dt", "embed", "fieldset", "figcaption", "figure", "footer", "form", "h1", "h2", "h3", "h4",
		"h5", "h6", "head", "header", "hgroup", "hr", "html", "iframe", "img", "input", "legend", "li", "listing", "main", "menu",
		"nav", "object", "ol", "optgroup", "option", "p", "pre", "search", "section", "select", "summary", "table", "tbody", "td",
		"textarea", "tfoot", "th", "thead", "title", "tr", "ul", "video", "xmp":
		h.text.gap, block = true, true
	}
	if h.layout != nil {
		h.layout.tag(&h.text, h.name, h.closing, block)
	}
}
