package message

import (
	"bytes"
	"slices"
)

// An htmlLayout makes an htmlText produce text for people instead of text to search. Each block is
// a paragraph, paragraphs of a quotation begin with ">", and the head and attributes are left out.
type htmlLayout struct {
	paragraph int            // start of the current paragraph in the text
	hidden    map[string]int // the open elements that are not displayed, with their starts in the text
	quoted    int            // open blockquote elements, from the first one that is a quotation
	undecided bool           // the current tag is a blockquote that may turn out to be a quotation

	keepLinks bool // collect links
	links     []string
	inAnchor  bool // the current tag is an a
}

// tag handles the name of a tag. block means that it ends a paragraph.
func (l *htmlLayout) tag(text *textLine, name []byte, closing, block bool) {
	l.undecided = false
	l.inAnchor = string(name) == "a"
	if block {
		l.endParagraph(text)
	}
	switch string(name) {
	case "head", "title", "template", "xml":
		l.hide(text, string(name), closing)
	case "body":
		clear(l.hidden)
	case "blockquote":
		switch {
		case closing:
			l.quoted = max(l.quoted-1, 0)
		case l.quoted > 0:
			l.quoted++
		default:
			l.undecided = true // some programs use this tag only to indent text
		}
	}
}

// hide removes the text of an element at its end tag, so a missing end tag hides nothing.
func (l *htmlLayout) hide(text *textLine, name string, closing bool) {
	l.endParagraph(text)
	if l.hidden == nil {
		l.hidden = make(map[string]int)
	}
	if !closing {
		l.hidden[name] = len(text.b)
		return
	}
	start, open := l.hidden[name]
	delete(l.hidden, name)
	if open && start < len(text.b) {
		text.b, l.paragraph = text.b[:start], start
	}
}

// wants reports whether the layout needs the value of an attribute.
func (l *htmlLayout) wants(attribute []byte) bool {
	switch string(attribute) {
	case "cite", "type", "class", "id":
		return l.undecided
	case "href":
		return l.keepLinks && l.inAnchor
	}
	return false
}

// value handles the value of a wanted attribute, as in type="cite" or class="gmail_quote".
func (l *htmlLayout) value(attribute, value []byte) {
	if string(attribute) == "href" {
		if len(value) > 0 && value[0] != '#' {
			l.links = append(l.links, string(value))
		}
		return
	}
	value = bytes.ToLower(value)
	if string(attribute) == "cite" || bytes.Contains(value, []byte("cite")) || bytes.Contains(value, []byte("quote")) {
		l.quoted, l.undecided = 1, false
	}
}

func (l *htmlLayout) endParagraph(text *textLine) {
	if len(text.b) == l.paragraph {
		return
	}
	if l.quoted > 0 {
		text.b = slices.Insert(text.b, l.paragraph, '>', ' ')
	}
	*text = textLine{b: append(text.b, '\n', '\n')}
	l.paragraph = len(text.b)
}
