package message

import "bytes"

// maxAddresses is the largest number of addresses and groups that the envelope keeps of one field.
const maxAddresses = 10_000

// An addressList converts address fields of a header to IMAP's list of addresses (RFC 9051 §7.5.2).
// It accepts any text, and finds as many addresses (RFC 5322 §3.4) in it as it can.
type addressList struct {
	dst     []byte
	n       int
	inGroup bool

	// The current address. Its positions are indexes into words.
	words   []byte // text outside angle brackets, with single spaces between the words
	quoted  bool   // part of words was quoted
	word    int    // start of the last word
	before  int    // start of the word before it
	at      int    // the last unquoted @, or -1
	local   int    // start of the word that the @ belongs to
	comment []byte // the comment after the words: the name, if there is no other
	angle   bool   // the address is in angle brackets
	name    int    // end of the text before the angle brackets
	route   []byte
	mailbox []byte
	host    []byte
}

// appendAddresses appends the addresses in the values, or NIL if there are none.
func appendAddresses(dst []byte, values ...[]byte) []byte {
	start := len(dst)
	l := addressList{dst: append(dst, '('), at: -1}
	for _, v := range values {
		l.parse(v)
	}
	if l.n == 0 {
		return append(l.dst[:start], "NIL"...)
	}
	return append(l.dst, ')')
}

func (l *addressList) parse(b []byte) {
	field, text := b, "" // text is a copy of field, made when first needed
	gap := false         // white space precedes the next word
	for len(b) > 0 && l.n < maxAddresses {
		switch c := b[0]; c {
		case ' ', '\t':
			gap = true
			b = b[1:]
			continue
		case '(':
			l.comment, b = comment(b, l.comment[:0])
			gap = true
			continue
		case ',':
			l.address()
			b = b[1:]
		case ';':
			l.address()
			l.endGroup()
			b = b[1:]
		case ':':
			if !l.inGroup && !l.angle && l.at < 0 {
				l.beginGroup()
			}
			b = b[1:]
		case '<':
			if l.angle { // the comma before this address is missing
				next := l.words[l.name:]
				l.words = l.words[:l.name]
				l.address()
				l.words = append(l.words, bytes.TrimLeft(next, " ")...)
			}
			l.name = len(l.words)
			b = l.bracketed(b[1:])
		case '>':
			if l.at < 0 && !l.angle { // a part of the name; after an address it is a stray bracket
				l.startWord(gap)
				l.words = append(l.words, c)
			}
			b = b[1:]
		case '"':
			l.startWord(gap)
			l.quoted = true
			l.words, b = quoted(b, l.words)
		default:
			l.startWord(gap)
			if c == '\\' && len(b) > 1 && bytes.IndexByte([]byte(`()<>",;:\`), b[1]) >= 0 {
				b = b[1:] // some programs use backslashes outside quotes, too
			}
			n := 1
			if c == '@' {
				l.at, l.local = len(l.words), l.word
				if l.word == l.at {
					l.local = l.before // "user @host"
				}
			} else if c == '=' && len(b) > 1 && b[1] == '?' {
				if text == "" {
					text = string(field)
				}
				_, word := wordAt(text[len(field)-len(b):])
				n = max(n, word) // copy an encoded word whole: it may contain brackets or commas
			}
			l.words = append(l.words, b[:n]...)
			b = b[n:]
		}
		gap = false
	}
	l.address()
	l.endGroup()
}

// startWord begins a new word if white space precedes the next octets.
func (l *addressList) startWord(gap bool) {
	l.comment = l.comment[:0]
	if gap && len(l.words) > 0 {
		l.words = append(l.words, ' ')
		l.before, l.word = l.word, len(l.words)
	}
}

// bracketed reads an address up to its closing bracket. If the bracket is missing, the address ends
// at the next comma or at the next opening bracket.
func (l *addressList) bracketed(b []byte) (rest []byte) {
	next := bytes.IndexAny(b, "<>")
	closed := next >= 0 && b[next] == '>'
	l.angle = true
	l.route, l.mailbox, l.host = l.route[:0], l.mailbox[:0], l.host[:0]
	at := -1
	gap := false // white space precedes the next word
	for len(b) > 0 {
		c := b[0]
		switch {
		case c == '>':
			l.splitMailbox(at)
			return b[1:]
		case !closed && (c == ',' || c == '<' && at >= 0):
			l.splitMailbox(at)
			return b
		case c == '(':
			_, b = comment(b, nil)
			gap = true
			continue
		case c == ' ' || c == '\t':
			gap = true
			b = b[1:]
			continue
		case c == ':' && len(l.mailbox) > 0 && l.mailbox[0] == '@' && len(l.route) == 0:
			l.route = appendRoute(l.route, l.mailbox)
			l.mailbox, at, gap = l.mailbox[:0], -1, false
			b = b[1:]
			continue
		}
		if gap && at < 0 && c != '@' && !dotted(l.mailbox, c) {
			l.mailbox = append(l.mailbox, ' ')
		}
		gap = false
		if c == '"' {
			l.mailbox, b = quoted(b, l.mailbox)
			continue
		}
		if c == '@' {
			at = len(l.mailbox)
		}
		l.mailbox = append(l.mailbox, c)
		b = b[1:]
	}
	l.splitMailbox(at)
	return nil
}

// dotted reports whether white space between the text before and the octet c has no meaning,
// because it is next to a dot (RFC 5322 §4.4) or because the text is empty.
func dotted(before []byte, c byte) bool {
	return c == '.' || len(before) == 0 || before[len(before)-1] == '.'
}

// appendRoute appends the hosts of a source route (RFC 5322 §4.4), separated by single commas.
func appendRoute(dst, route []byte) []byte {
	for host := range bytes.FieldsFuncSeq(route, func(r rune) bool { return r == '@' || r == ',' }) {
		if len(dst) > 0 {
			dst = append(dst, ',')
		}
		dst = append(append(dst, '@'), host...)
	}
	return dst
}

func (l *addressList) splitMailbox(at int) {
	if at >= 0 {
		l.host = append(l.host, l.mailbox[at+1:]...)
		l.mailbox = l.mailbox[:at]
	}
}

// address ends the current address and appends it to the list.
func (l *addressList) address() {
	name := l.words
	if l.angle {
		if l.name > 0 {
			name = name[:l.name] // text after the brackets is the name only if no text precedes them
		}
	} else {
		l.route, l.mailbox, l.host = l.route[:0], l.mailbox[:0], l.host[:0]
		switch {
		case l.at >= 0:
			name = l.split()
		case l.word == 0 && !l.quoted:
			l.mailbox, name = append(l.mailbox, l.words...), nil // a local user without a host
		}
	}
	name = bytes.TrimSpace(name)
	isAddress := len(name)+len(l.mailbox)+len(l.host) > 0 // a comment alone is not an address
	if len(name) == 0 {
		name = l.comment
	}
	if isAddress && l.n < maxAddresses {
		l.n++
		l.dst = append(l.dst, '(')
		l.dst = appendNString(l.dst, name)
		l.dst = append(l.dst, ' ')
		l.dst = appendNString(l.dst, l.route)
		l.dst = append(l.dst, ' ')
		l.dst = appendString(l.dst, l.mailbox) // never NIL, which would end a group
		l.dst = append(l.dst, ' ')
		l.dst = appendString(l.dst, l.host) // never NIL, which would start a group
		l.dst = append(l.dst, ')')
	}
	l.next()
}

// split extracts an address without angle brackets from words, and returns the rest: the name.
func (l *addressList) split() (name []byte) {
	before, after := bytes.TrimRight(l.words[:l.at], " "), bytes.TrimLeft(l.words[l.at+1:], " ")
	local := min(l.local, len(before))
	name = before[:local]
	var rest []byte
	if l.mailbox, rest = appendDotted(l.mailbox, name); len(rest) == 0 && local < len(before) && dotted(l.mailbox, before[local]) {
		name = nil // "a. b . c@d" is a.b.c@d
	} else {
		l.mailbox = l.mailbox[:0]
	}
	l.mailbox = append(l.mailbox, before[local:]...)
	l.host, rest = appendDotted(l.host, after)
	if len(name) == 0 {
		name = rest
	}
	return name
}

// appendDotted appends words up to the first space that is not next to a dot, without the spaces
// next to dots (RFC 5322 §4.4). It returns the rest.
func appendDotted(dst, words []byte) (_, rest []byte) {
	for i, c := range words {
		if c != ' ' {
			dst = append(dst, c)
		} else if i+1 < len(words) && !dotted(dst, words[i+1]) {
			return dst, words[i:]
		}
	}
	return dst, nil
}

func (l *addressList) next() {
	l.words, l.comment = l.words[:0], l.comment[:0]
	l.route, l.mailbox, l.host = l.route[:0], l.mailbox[:0], l.host[:0]
	l.before = 0
	l.word = 0
	l.at = -1
	l.local = 0
	l.angle = false
	l.quoted = false
	l.name = 0
}

func (l *addressList) beginGroup() {
	l.inGroup = true
	l.n++
	l.dst = append(l.dst, "(NIL NIL "...)
	l.dst = appendString(l.dst, bytes.TrimSpace(l.words))
	l.dst = append(l.dst, " NIL)"...)
	l.next()
}

func (l *addressList) endGroup() {
	if l.inGroup {
		l.inGroup = false
		l.dst = append(l.dst, "(NIL NIL NIL NIL)"...)
	}
}
