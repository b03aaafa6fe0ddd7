package message

import "strings"

// A textLine is text in which each run of white space is one space. It has no soft hyphens.
type textLine struct {
	b     []byte
	begun bool
	gap   bool // white space follows the text
	c2    bool // the octet C2 follows: the first one of a no-break space or a soft hyphen
}

// add adds UTF-8 text up to the next "&" or the next octet that equals end. It returns the number
// of octets read.
func (l *textLine) add(src []byte, end byte) int {
	for i := 0; i < len(src); {
		if l.c2 {
			l.c2 = false
			switch src[i] {
			case 0xa0:
				l.gap = true
			case 0xad:
			default:
				l.word(string([]byte{0xc2, src[i]}))
			}
			i++
			continue
		}
		start := i
		for i < len(src) && (inLine[src[i]] || src[i] == ' ' && i > start && i+1 < len(src) && inLine[src[i+1]]) {
			i++
		}
		if i > start {
			l.space()
			l.b = append(l.b, src[start:i]...)
			continue
		}
		switch c := src[i]; {
		case c == end || c == '&':
			return i
		case c == 0xc2:
			l.c2 = true
		case c <= ' ':
			l.gap = true
		default:
			l.space()
			l.b = append(l.b, c)
		}
		i++
	}
	return len(src)
}

// inLine has the octets that a textLine always adds unchanged.
var inLine = func() (t [256]bool) {
	for c := range t {
		t[c] = c > ' ' && c != 0xc2 && !strings.ContainsRune("&<>\"'", rune(c))
	}
	return t
}()

// word adds text without white space.
func (l *textLine) word(text string) {
	l.space()
	l.b = append(l.b, text...)
}

// space adds the white space before the next word.
func (l *textLine) space() {
	if l.gap && l.begun {
		l.b = append(l.b, ' ')
	}
	l.begun, l.gap = true, false
}
