package imapwire

import (
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// An Encoder appends responses to Buf. The caller owns Buf, sends and truncates it, and may put it
// into a pool. Appending allocates nothing while Buf has room. Methods do not check the order of
// calls. Methods that append a whole response say so; they also append its CRLF.
type Encoder struct {
	Buf []byte
	// UTF8 is set after ENABLE UTF8=ACCEPT or IMAP4rev2, as in the Decoder.
	UTF8 bool
	// Delimiter, if not 0, replaces the hierarchy delimiter "/", as in the Decoder.
	Delimiter byte

	inFetch bool // an item of the current FETCH response was appended
}

// maxQuoted is the length of the longest string that String quotes. Longer strings are sent as
// literals, because some clients cannot read long lines.
const maxQuoted = 1000

// Raw appends s unchanged. It must be ASCII and follow the grammar.
func (e *Encoder) Raw(s string) { e.Buf = append(e.Buf, s...) }

// SP appends a space.
func (e *Encoder) SP() { e.Buf = append(e.Buf, ' ') }

// CRLF ends a response.
func (e *Encoder) CRLF() { e.Buf = append(e.Buf, '\r', '\n') }

// NIL appends NIL.
func (e *Encoder) NIL() { e.Buf = append(e.Buf, "NIL"...) }

// Number appends n in decimal.
func (e *Encoder) Number(n uint64) { e.Buf = strconv.AppendUint(e.Buf, n, 10) }

// writeList appends a list in parentheses. For each value it calls the function item, which appends
// the value.
func writeList[T any](e *Encoder, list []T, item func(T)) {
	e.Buf = append(e.Buf, '(')
	for i, x := range list {
		if i > 0 {
			e.SP()
		}
		item(x)
	}
	e.Buf = append(e.Buf, ')')
}

// String appends s as a quoted string, or as a literal if a quoted string cannot contain it.
// Neither form may contain NUL (RFC 9051 §9, CHAR8), so NUL becomes "?".
func (e *Encoder) String(s string) {
	var hasNUL, hasLineEnd, has8Bit bool
	for i := range len(s) {
		switch c := s[i]; {
		case c == 0:
			hasNUL = true
		case c == '\r' || c == '\n':
			hasLineEnd = true
		case c >= utf8.RuneSelf:
			has8Bit = true
		}
	}
	if hasNUL {
		s = strings.ReplaceAll(s, "\x00", "?")
	}
	charsetAllowed := !has8Bit || (e.UTF8 && utf8.ValidString(s))
	if charsetAllowed && !hasLineEnd && len(s) <= maxQuoted {
		e.Quoted(s)
		return
	}
	e.LiteralHeader(int64(len(s)), false)
	e.Buf = append(e.Buf, s...)
}

// Quoted appends s as a quoted string. It must contain neither NUL nor a line end.
func (e *Encoder) Quoted(s string) {
	e.Buf = append(e.Buf, '"')
	for i := range len(s) {
		if s[i] == '"' || s[i] == '\\' {
			e.Buf = append(e.Buf, '\\')
		}
		e.Buf = append(e.Buf, s[i])
	}
	e.Buf = append(e.Buf, '"')
}

// NString appends s as String does, or NIL if ok is not set.
func (e *Encoder) NString(s string, ok bool) {
	if !ok {
		e.NIL()
		return
	}
	e.String(s)
}

// AString appends s as an atom if it is a valid one and not NIL, otherwise as String does.
func (e *Encoder) AString(s string) {
	for i := range len(s) {
		if !isAStringChar(s[i]) {
			e.String(s)
			return
		}
	}
	if s == "" || strings.EqualFold(s, "NIL") {
		e.Quoted(s)
		return
	}
	e.Raw(s)
}

// Mailbox appends a mailbox name, which the caller passes in UTF-8. If e.UTF8 is not set, the name
// is sent in modified UTF-7 (RFC 3501 §5.1.3). It is never sent as an atom.
func (e *Encoder) Mailbox(name string) {
	name = ExchangeSeparator(name, e.Delimiter)
	if e.UTF8 {
		e.String(name)
		return
	}
	e.Buf = append(e.Buf, '"')
	start := len(e.Buf)
	e.Buf = AppendUTF7(e.Buf, name)
	// Modified UTF-7 is printable ASCII. Only quotes and backslashes need an escape.
	for i := start; i < len(e.Buf); i++ {
		if e.Buf[i] == '"' || e.Buf[i] == '\\' {
			e.Buf = slices.Insert(e.Buf, i, '\\')
			i++ // past the escaped character
		}
	}
	e.Buf = append(e.Buf, '"')
}

// LiteralHeader appends the header of a literal of n octets. If binary is set, it is a literal8,
// which may contain NUL. The caller appends or writes the octets next.
func (e *Encoder) LiteralHeader(n int64, binary bool) {
	if binary {
		e.Buf = append(e.Buf, '~')
	}
	e.Buf = append(e.Buf, '{')
	e.Buf = strconv.AppendInt(e.Buf, n, 10)
	e.Buf = append(e.Buf, '}', '\r', '\n')
}

// DateTime appends t in its own zone, without fractions of a second (RFC 9051 §9, date-time). The
// format has only the years 0 to 9999: other years become the nearest of these.
func (e *Encoder) DateTime(t time.Time) {
	switch y := t.Year(); {
	case y > 9999:
		t = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
	case y < 0:
		t = time.Date(0, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	e.Buf = t.AppendFormat(e.Buf, `"_2-Jan-2006 15:04:05 -0700"`)
}
