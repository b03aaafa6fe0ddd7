package imapclient

import (
	"math"
	"strings"

	"github.com/emersion/go-imap/v2"
)

// isAtom reports whether c may be in an atom. Besides ATOM-CHAR (RFC 9051 §9) it allows "\", "%",
// "*", "]" and 8-bit octets, because flags and other words of servers contain them.
func isAtom(c byte) bool {
	switch c {
	case '(', ')', '{', '"', 0x7f:
		return false
	}
	return c > ' '
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func isLineEnd(c byte) bool { return c == '\r' || c == '\n' }

// spaces skips the spaces between two values. One is correct, but some servers send more, or none.
func (r *reader) spaces() {
	for r.accept(' ') {
	}
}

// line skips the end of a response. It accepts LF without CR.
func (r *reader) line() {
	r.spaces()
	r.accept('\r')
	r.expect('\n')
}

// take reads octets and appends them to dst, as long as the function ok accepts them. It appends at
// most Limits.Value octets.
func (r *reader) take(dst []byte, ok func(byte) bool) []byte {
	n := len(dst)
	for {
		c := r.peek()
		if c == 0 || !ok(c) {
			return dst
		}
		chunk := r.buf[r.pos:r.end]
		i := 1
		for i < len(chunk) && chunk[i] != 0 && ok(chunk[i]) {
			i++
		}
		if len(dst)-n+i > r.limits.Value {
			r.syntax("word of more than %d octets", r.limits.Value)
			return dst
		}
		dst = append(dst, chunk[:i]...)
		r.pos += i
	}
}

// atom reads an atom. The result is valid until the next value is read.
func (r *reader) atom() []byte {
	r.scratch = r.take(r.scratch[:0], isAtom)
	if len(r.scratch) == 0 {
		r.syntax("expected a word")
	}
	return r.scratch
}

// keyword reads an atom and returns it in upper case.
func (r *reader) keyword() string { return r.interned.upper(r.atom()) }

// digits reads a number of 0 to 2^63-1. It returns false if the number is larger.
func (r *reader) digits() (int64, bool) {
	n, fits := int64(0), true
	for isDigit(r.peek()) {
		d := int64(r.next() - '0')
		fits = fits && n <= (math.MaxInt64-d)/10
		if fits {
			n = n*10 + d
		}
	}
	return n, fits
}

// number64 reads a number of 0 to 2^63-1.
func (r *reader) number64() int64 {
	if !isDigit(r.peek()) {
		r.syntax("expected a number")
		return 0
	}
	n, fits := r.digits()
	if !fits {
		r.syntax("number is too large")
		return 0
	}
	return n
}

// figure reads a number that is not essential. It returns 0 if the number is invalid or larger than
// limit: servers send -1 for an unknown number, or 64 bits without a sign.
func (r *reader) figure(limit int64) int64 {
	if !isDigit(r.peek()) {
		r.atom()
		return 0
	}
	n, fits := r.digits()
	if fits && n <= limit {
		return n
	}
	return 0
}

// number reads a number of 0 to 2^32-1.
func (r *reader) number() uint32 {
	n := r.number64()
	if n > math.MaxUint32 {
		r.syntax("number is too large")
		return 0
	}
	return uint32(n)
}

// uid reads a UID, which is never 0.
func (r *reader) uid() imap.UID {
	n := r.number()
	if n == 0 {
		r.syntax("UID is 0")
	}
	return imap.UID(n)
}

// literalSize reads the header of a literal, {n} or ~{n}, with its line end.
func (r *reader) literalSize() int64 {
	r.accept('~')
	r.expect('{')
	n := r.number64()
	r.accept('+')
	r.expect('}')
	r.accept('\r')
	r.expect('\n')
	r.lost = r.lost || r.err != nil
	return n
}

// appendLiteral appends the n octets of a literal while they arrive.
func (r *reader) appendLiteral(dst []byte, n int64) []byte {
	r.allow(n)
	for n > 0 && r.err == nil {
		chunk := r.unread()
		chunk = chunk[:min(int64(len(chunk)), n)]
		dst = append(dst, chunk...)
		r.pos += len(chunk)
		n -= int64(len(chunk))
	}
	return dst
}

// appendString appends the value of a quoted string or literal. Quoted strings may contain any
// octets except CR, LF and NUL.
func (r *reader) appendString(dst []byte) []byte {
	switch r.peek() {
	case '{', '~':
		n := r.literalSize()
		if n > int64(r.limits.Value) {
			r.lose("string of more than %d octets", r.limits.Value)
			return dst
		}
		return r.appendLiteral(dst, n)
	case '"':
		start := len(dst)
		for r.next(); r.err == nil; {
			c := r.next()
			switch c {
			case '"':
				return dst
			case '\\': // Domino does not escape it
				if next := r.peek(); next == '"' || next == '\\' {
					c = r.next()
				}
			}
			if isLineEnd(c) && !r.breaksInQuotes || c == 0 {
				r.syntax("unterminated string")
				return dst
			}
			if len(dst)-start >= r.limits.Value {
				r.syntax("string of more than %d octets", r.limits.Value)
				return dst
			}
			dst = append(dst, c)
		}
		return dst
	}
	r.syntax("expected a string")
	return dst
}

// astring reads an atom, a quoted string or a literal. The result is valid until the next
// value is read.
func (r *reader) astring() []byte {
	b, _ := r.anyString()
	return b
}

// anyString is like astring, and reports whether the value is an atom.
func (r *reader) anyString() (b []byte, isAtomic bool) {
	r.scratch = r.scratch[:0]
	if r.accept('~') && r.peek() != '{' { // no literal8: an atom may begin with "~" too
		r.scratch = append(r.scratch, '~')
	} else if c := r.peek(); c == '"' || c == '{' {
		r.scratch = r.appendString(r.scratch)
		return r.scratch, false
	}
	r.scratch = r.take(r.scratch, isAtom)
	if len(r.scratch) == 0 {
		r.syntax("expected a word")
	}
	return r.scratch, true
}

// nstring is like astring, but returns false for NIL.
func (r *reader) nstring() ([]byte, bool) {
	if b, atomic := r.anyString(); !atomic || !strings.EqualFold(string(b), "NIL") {
		return b, true
	}
	return nil, false
}

// list reads a list in parentheses. For each element it calls the function item, which must read
// the element.
func (r *reader) list(item func()) {
	r.expect('(')
	for r.spaces(); !r.accept(')') && r.err == nil; r.spaces() {
		at, base := r.pos, r.base
		item()
		if r.err == nil && r.pos == at && r.base == base {
			r.syntax("unexpected %q in a list", r.peek())
		}
	}
}
