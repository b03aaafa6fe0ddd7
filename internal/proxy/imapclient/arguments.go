package imapclient

import (
	"cmp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/courier"
	"github.com/starling-mail/starling/internal/proxy/refusal"
)

// These methods compose a command. They send nothing, and an invalid part fails the whole command.

// maxQuoted is the longest string sent in quotes, in octets.
const maxQuoted = 1000

// Reasons for not sending a command.
const (
	invalidCharacter = "an argument contains a character that IMAP does not allow there"
	stringTooLong    = "an argument is too long for the server"
)

// raw writes words, spaces, parentheses and whole quoted strings.
func (w *writer) raw(s string) {
	if !staysInLine(s) {
		w.fault = invalidCharacter
		return
	}
	w.e.Raw(s)
}

// staysInLine reports whether s neither ends a line, nor begins a literal, nor leaves a string open.
func staysInLine(s string) bool {
	inQuotes := false
	escaped := false
	for i := range len(s) {
		switch c := s[i]; {
		case c < ' ':
			return false
		case escaped:
			escaped = false
		case c == '\\' && inQuotes:
			escaped = true
		case c == '\\' && !beginsFlag(s[i:]):
			return false
		case c == '"':
			inQuotes = !inQuotes
		case c == '{' && !inQuotes:
			return false
		}
	}
	return !inQuotes
}

// beginsFlag reports whether the backslash at the start of s has a name after it. Courier takes another backslash
// outside of quotes for a literal, and its "+" would release the next real one.
func beginsFlag(s string) bool {
	return len(s) > 1 && (isLetter(s[1]) || isDigit(s[1]) || s[1] == '*' || s[1] == '$')
}

// atom writes one word.
func (w *writer) atom(s string) {
	if !isWord(s) {
		w.fault = invalidCharacter
		return
	}
	w.e.Raw(s)
}

// isWord reports whether every server reads s as at most one argument. That is more than the grammar's atom:
// flags have backslashes, patterns have wildcards, and some servers' keywords are not ASCII.
func isWord(s string) bool {
	endsWord := func(r rune) bool { return r <= ' ' || strings.ContainsRune("(){\"\x7f", r) }
	return s != "" && !strings.ContainsFunc(s, endsWord) && staysInLine(s)
}

// atoms writes a list of words, such as flags, in parentheses.
func (w *writer) atoms[T ~string](list []T) {
	w.raw("(")
	for i, word := range list {
		if i > 0 {
			w.raw(" ")
		}
		w.atom(string(word))
	}
	w.raw(")")
}

func (w *writer) number(n uint64) { w.e.Number(n) }

// uids writes a set, which must not be empty.
func (w *writer) uids(set imap.UIDSet) { w.e.UIDSet(set) }

// date writes a date and time.
func (w *writer) date(t time.Time) { w.e.DateTime(t) }

// string writes s as a quoted string or a literal.
func (w *writer) string(s string) {
	if w.isQuotable(s) {
		w.e.Quoted(s)
	} else {
		w.literal(s, false)
	}
}

// isQuotable reports whether s needs no literal. Servers differ on where quotes begin, so one might take "{"
// for a literal, and its "+" would release the next real one.
func (w *writer) isQuotable(s string) bool {
	if len(s) > maxQuoted || strings.ContainsAny(s, "\r\n\x00{") {
		return false
	}
	takesUTF8 := w.e.UTF8 || w.c.IsDovecot() // Dovecot always does, which saves a round trip
	return isASCII(s) || takesUTF8 && utf8.ValidString(s)
}

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf })
}

// mailbox writes a mailbox name, given in UTF-8.
func (w *writer) mailbox(name string) {
	w.p.mailbox = cmp.Or(w.p.mailbox, name)
	w.string(w.serverName(name))
}

// literal writes s as a literal that waits for the server's permission.
func (w *writer) literal(s string, binary bool) {
	if len(s) > courier.MaxString && courier.IsGreeting(w.c.Greeting()) {
		w.fault = stringTooLong
		return
	}
	w.stream(literal{body: strings.NewReader(s), size: int64(len(s)), binary: binary, waits: true, isString: true, text: s})
}

// stream puts l at the end of the command. Its body is read only when it is sent.
func (w *writer) stream(l literal) {
	l.at = len(w.e.Buf) - w.start
	w.literals = append(w.literals, l)
}

// lineLength returns the length of the command after its last literal, in octets.
func (w *writer) lineLength() int {
	length := len(w.e.Buf) - w.start
	if len(w.literals) > 0 {
		length -= w.literals[len(w.literals)-1].at
	}
	return length
}

// arguments returns the composed command with its strings, for the case that the server repeats them. It
// returns nothing of a login.
func (w *writer) arguments() refusal.Arguments {
	if _, isLogin := w.p.cmd.(*authenticate); isLogin {
		return ""
	}
	var text strings.Builder
	text.Write(w.e.Buf[w.start:])
	for _, l := range w.literals {
		text.WriteString(l.text)
	}
	return refusal.Arguments(text.String())
}
