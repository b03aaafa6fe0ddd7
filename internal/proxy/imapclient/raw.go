package imapclient

import (
	"math"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/format/imapwire"
)

// raw appends one value in the form in which the server sent it: an atom, a number, a string, or a
// list of these. If the value exceeds Limits.Value or Limits.Depth, it skips the value and returns
// false; the octets appended so far are then useless.
func (r *reader) raw(dst []byte) ([]byte, bool) {
	start, depth, fits := len(dst), 0, true
	put := func(b ...byte) {
		fits = fits && len(dst)-start+len(b) <= r.limits.Value
		if fits {
			dst = append(dst, b...)
			return
		}
		r.skip -= int64(len(b))
		if r.skip < 0 {
			r.lose("value of more than %d octets", r.limits.Value)
		}
	}
	for r.err == nil {
		switch c := r.peek(); c {
		case '(':
			depth++
			if depth > r.limits.Depth {
				fits = false
			}
			put(r.next())
			continue
		case ')':
			depth--
			if depth < 0 {
				r.syntax("unexpected )")
				continue
			}
			put(r.next())
		case ' ':
			put(r.next())
			continue
		case '"':
			put(r.next())
			for r.err == nil {
				c := r.next()
				if c == '\r' || c == '\n' || c == 0 {
					r.syntax("unterminated string")
				}
				put(c)
				if c == '\\' {
					put(r.next())
				} else if c == '"' {
					break
				}
			}
			r.strayQuote = r.strayQuote || r.peek() == '"' || isAtom(r.peek())
		case '{':
			dst, fits = r.rawLiteral(dst, start, fits, false)
		default:
			n := 0
			if r.accept('~') {
				if r.peek() == '{' {
					dst, fits = r.rawLiteral(dst, start, fits, true)
					break
				}
				put('~')
				n = 1
			}
			for ; r.err == nil && isAtom(r.peek()); n++ {
				put(r.next())
			}
			if n == 0 {
				r.syntax("expected a value")
			}
			r.strayQuote = r.strayQuote || r.peek() == '"'
		}
		if depth == 0 {
			break
		}
	}
	return dst, fits
}

// rawLiteral does the work of raw for a literal.
func (r *reader) rawLiteral(dst []byte, start int, fits, binary bool) ([]byte, bool) {
	n := r.literalSize()
	if r.err != nil {
		return dst, false
	}
	e := imapwire.Encoder{Buf: dst}
	e.LiteralHeader(n, binary)
	if !fits || n > int64(r.limits.Value-(len(e.Buf)-start)) {
		r.discard(n)
		return dst, false
	}
	return r.appendLiteral(e.Buf, n), true
}

// ignore skips one value.
func (r *reader) ignore() { r.scratch, _ = r.raw(r.scratch[:0]) }

// maxHeader is more than the length of any literal's header, in octets.
const maxHeader = 24

// rest skips the rest of an unknown response, with its literals.
func (r *reader) rest() { r.restAfter(nil, false) }

// restAfter is rest for a line whose last octets so far are read. Literals that were requested do
// not count against Limits.Skip.
func (r *reader) restAfter(read []byte, requested bool) {
	var tail [maxHeader]byte
	n := copy(tail[:], read[max(len(read)-maxHeader, 0):])
	for r.err == nil {
		c := r.next()
		r.skip--
		if r.skip < 0 {
			r.lose("more than %d octets of unrequested data", r.limits.Skip)
		}
		if c != '\n' {
			tail[n%maxHeader] = c
			n++
			continue
		}
		size, ok := trailingLiteral(tail[:], n)
		if !ok {
			return
		}
		if requested {
			r.skip += min(size, math.MaxInt64-r.skip)
		}
		r.discard(size)
		n = 0
	}
}

// trailingLiteral finds the header of a literal at the end of a line of n octets. ring contains the
// last octets of the line: octet i is ring[i%len(ring)].
func trailingLiteral(ring []byte, n int) (int64, bool) {
	line := make([]byte, 0, maxHeader)
	for i := max(0, n-len(ring)); i < n; i++ {
		line = append(line, ring[i%len(ring)])
	}
	s := strings.TrimSuffix(string(line), "\r")
	s, closed := strings.CutSuffix(s, "}")
	s = strings.TrimSuffix(s, "+")
	digits := s[strings.LastIndexByte(s, '{')+1:]
	if !closed || len(digits) == len(s) || len(digits) > 19 {
		return 0, false
	}
	size, err := strconv.ParseUint(digits, 10, 63)
	return int64(size), err == nil
}
