package imapclient

import (
	"bytes"
	"cmp"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/format/imapwire"
)

// verbatim marks a character that the server's name has in another form than modified UTF-7 (RFC
// 3501 §5.1.3): "&" without "-", or 8-bit text. Such names come from old clients and webmail, and
// the server knows the mailbox only by exactly these octets. The mark, WORD JOINER, is invisible.
// It stands before "&" and before characters that the server writes in UTF-8, and twice before
// characters that it writes in ISO 8859-1. Clients cannot use a control character, so it appears as
// its symbol, after two marks. A single mark also fills an empty level.
const verbatim = '\u2060'

// controlSymbols is the symbol for NUL. The symbols for the other control characters follow it.
const controlSymbols = '\u2400'

// SameName reports whether two mailbox names are the same for the server.
func SameName(a, b string) bool {
	return a == b || strings.EqualFold(a, "INBOX") && strings.EqualFold(b, "INBOX") ||
		strings.ContainsRune(a+b, verbatim) && bytes.Equal(encodeName(nil, a), encodeName(nil, b))
}

// FillLevels returns another name of the same mailbox, in which no level is empty.
func FillLevels(name, delimiter string) string {
	if delimiter == "" {
		return name
	}
	levels := strings.Split(name, delimiter)
	for i := range levels {
		levels[i] = cmp.Or(levels[i], string(verbatim))
	}
	return strings.Join(levels, delimiter)
}

// ReadableName returns a mailbox name without the marks for its form on the server. The server does
// not know the result.
func ReadableName(name string) string { return strings.ReplaceAll(name, string(verbatim), "") }

// decodeName converts a server's mailbox name to UTF-8. It returns false if the name could not be
// displayed or sent back.
func decodeName(raw []byte, serverSendsUTF8 bool) (string, bool) {
	s := string(raw)
	if strings.EqualFold(s, "INBOX") {
		return "INBOX", true
	}
	if serverSendsUTF8 {
		name := decodeUTF8Name(raw)
		return name, validName(name) && bytes.IndexByte(raw, 0) < 0
	}
	if name, ok := imapwire.DecodeUTF7(s); ok && validName(name) && !strings.ContainsRune(name, verbatim) {
		return name, true
	}
	name := decodeOddName(raw)
	return name, validName(name) && bytes.IndexByte(raw, 0) < 0 && bytes.Equal(encodeName(nil, name), raw)
}

// decodeOddName converts a name that is not valid modified UTF-7.
func decodeOddName(raw []byte) string {
	var name strings.Builder
	shifted := false // behind a part in base64, which no other part may follow
	for len(raw) > 0 {
		r, n := utf8.DecodeRune(raw)
		switch {
		case r == '&':
			if end := bytes.IndexByte(raw, '-'); end > 0 {
				part, ok := imapwire.DecodeUTF7(string(raw[:end+1]))
				if ok && validName(part) && !strings.ContainsRune(part, verbatim) && (end == 1 || !shifted) {
					name.WriteString(part)
					raw, shifted = raw[end+1:], end > 1
					continue
				}
			}
			name.WriteRune(verbatim)
		case needsOctets(r, n):
			name.WriteString(markOctet(raw[0]))
			raw, shifted = raw[1:], false
			continue
		case r >= utf8.RuneSelf:
			name.WriteRune(verbatim)
		}
		name.WriteRune(r)
		raw, shifted = raw[n:], false
	}
	return name.String()
}

// decodeUTF8Name converts a name of a server that sends UTF-8.
func decodeUTF8Name(raw []byte) string {
	var name strings.Builder
	for len(raw) > 0 {
		r, n := utf8.DecodeRune(raw)
		if needsOctets(r, n) {
			name.WriteString(markOctet(raw[0]))
			n = 1
		} else {
			name.WriteRune(r)
		}
		raw = raw[n:]
	}
	return name.String()
}

// needsOctets reports whether a result of utf8.DecodeRune cannot stand for itself in a name.
func needsOctets(r rune, size int) bool {
	return r == utf8.RuneError && size == 1 || r == verbatim || !validName(string(r))
}

// markOctet returns the characters that stand for one octet of the server's name.
func markOctet(octet byte) string {
	r := rune(octet)
	if !validName(string(r)) {
		r += controlSymbols
	}
	return string([]rune{verbatim, verbatim, r})
}

// encodeName appends a name in the form in which a server without UTF-8 has sent it.
func encodeName(dst []byte, name string) []byte { return appendName(dst, name, imapwire.AppendUTF7) }

// serverName returns a name in the form in which the connection's server has sent it.
func (w *writer) serverName(name string) string {
	if !w.e.UTF8 {
		return string(encodeName(nil, name))
	}
	unchanged := func(dst []byte, text string) []byte { return append(dst, text...) }
	return string(appendName(nil, name, unchanged))
}

// appendName appends the marked characters of a name as they are, and the others by appendPlain.
func appendName(dst []byte, name string, appendPlain func([]byte, string) []byte) []byte {
	for {
		plain, odd, found := strings.Cut(name, string(verbatim))
		dst = appendPlain(dst, plain)
		if !found {
			return dst
		}
		r, n := utf8.DecodeRuneInString(odd)
		if r == verbatim {
			odd = odd[n:]
			r, n = utf8.DecodeRuneInString(odd)
			if n > 0 && (r <= 0xff || r&^0xff == controlSymbols) {
				dst, odd = append(dst, byte(r)), odd[n:]
			}
			name = odd
			continue
		}
		dst, name = append(dst, odd[:n]...), odd[n:]
	}
}

// nameAndRest reads a mailbox name and the rest of its line, without the line end. Servers fail to
// quote names, or to escape them. The name then ends where restAt finds the rest in the line.
func (r *reader) nameAndRest(restAt func(line []byte) int) (name, rest []byte) {
	inLine := func(c byte) bool { return !isLineEnd(c) }
	r.spaces()
	if r.breaksInQuotes && r.peek() == '"' {
		name = r.appendString(nil)
		return name, bytes.TrimSpace(r.take(nil, inLine))
	}
	line := bytes.TrimRight(r.take(nil, inLine), " ")
	if len(line) == 0 {
		r.syntax("expected a name")
		return nil, nil
	}
	if literalHeader.Match(line) {
		size, ok := trailingLiteral(line, len(line))
		r.line()
		if !ok || size > int64(r.limits.Value) {
			r.lose("string of more than %d octets", r.limits.Value)
		}
		name = r.appendLiteral(nil, size)
		return name, bytes.TrimSpace(r.take(nil, inLine))
	}
	if line[0] == '"' {
		quoted := r.text(line)
		name = quoted.appendString(nil)
		rest = bytes.TrimSpace(line[quoted.pos:])
		if quoted.err == nil && (len(rest) == 0 || rest[0] == '(' && rest[len(rest)-1] != '"') {
			return name, rest
		}
	}
	at := restAt(line)
	name, rest = bytes.TrimRight(line[:at], " "), bytes.TrimSpace(line[at:])
	if inner, quoted := bytes.CutPrefix(name, []byte(`"`)); quoted {
		name = bytes.TrimSuffix(inner, []byte(`"`))
	}
	return name, rest
}

var (
	literalHeader = regexp.MustCompile(`^~?\{[0-9]+\+?\}$`)
	extendedData  = regexp.MustCompile(` \((\)|"|(?i:CHILDINFO|OLDNAME) ).*[)}]$| \(\)$`)
)

// extendedDataAt finds the extended data behind the name in a LIST response (RFC 5258 §6).
func extendedDataAt(line []byte) int {
	if at := extendedData.FindIndex(line); at != nil {
		return at[0]
	}
	return len(line)
}

// skipExtended skips the literals in extended data, of which the first line was read.
func (r *reader) skipExtended(line []byte) {
	for r.err == nil {
		size, ok := trailingLiteral(line, len(line))
		if !ok {
			return
		}
		r.line()
		r.discard(size)
		line = r.take(nil, func(c byte) bool { return !isLineEnd(c) })
	}
}

// statusItemsAt finds the list at the end of a STATUS response.
func statusItemsAt(line []byte) int {
	depth := 0
	for i := len(line) - 1; i > 0; i-- {
		if line[i] == ')' {
			depth++
		} else if line[i] == '(' {
			depth--
			if depth <= 0 {
				return i
			}
		}
	}
	return len(line)
}
