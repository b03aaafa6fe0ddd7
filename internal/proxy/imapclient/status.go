package imapclient

import (
	"bytes"

	"github.com/emersion/go-imap/v2"
)

// maxText limits the length of a response's human-readable text, in octets. The rest is dropped.
const maxText = 1 << 10

// A status is the content of a status response (RFC 9051 §7.1).
type status struct {
	kind imap.StatusResponseType
	code imap.ResponseCode // upper case
	arg  []byte            // argument of code, as sent; valid until the next response
	text string
}

// status reads a status response after its kind, up to the end of the line.
func (r *reader) status(kind string) status {
	s := status{kind: imap.StatusResponseType(kind)}
	r.spaces()
	if r.accept('[') {
		s.code = imap.ResponseCode(r.interned.upper(r.take(r.scratch[:0], func(c byte) bool { return isAtom(c) && c != ']' })))
		r.spaces()
		var ended bool
		s.arg, ended = r.codeArgument()
		if !ended {
			// The code has an odd quote or parenthesis, or is not meant as one.
			arg, text, isCode := bytes.Cut(s.arg, []byte("]"))
			if !isCode {
				s.code, arg, text = "", nil, s.arg
			}
			s.arg, s.text = arg, string(bytes.TrimSpace(text[:min(len(text), maxText)]))
			r.line()
			return s
		}
		r.spaces()
	}
	s.text = string(r.plainText())
	return s
}

// codeArgument reads the argument of a response code, and the "]" that ends it. Flags may contain
// "]" too, so it does not count in parentheses. If there is no such "]", codeArgument returns false
// and the rest of the line.
func (r *reader) codeArgument() (arg []byte, ended bool) {
	quoted, depth := false, 0
	for r.err == nil {
		c := r.peek()
		switch {
		case c == '\r' || c == '\n' || c == 0:
			return arg, false
		case len(arg) >= r.limits.Value:
			r.syntax("response code of more than %d octets", r.limits.Value)
			return nil, true
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '(':
			depth++
		case c == ')':
			depth--
		case c == ']' && depth <= 0:
			r.next()
			return arg, true
		}
		arg = append(arg, r.next())
	}
	return nil, true
}

// plainText reads the text at the end of a response, with the line end. The result is valid until
// the next value is read.
func (r *reader) plainText() []byte {
	text := r.scratch[:0]
	for r.err == nil {
		c := r.next()
		if c == '\n' {
			break
		}
		if c != '\r' && len(text) < maxText {
			text = append(text, c)
		}
	}
	r.scratch = text
	return text
}
