package message

import (
	"bytes"
	"strconv"
)

// envelopeFields are the SEARCH keys for members of an ENVELOPE, by the index of the member.
var envelopeFields = [...]string{1: "SUBJECT", 2: "FROM", 5: "TO", 6: "CC", 7: "BCC"}

// Envelope reports whether a member of m's ENVELOPE contains the needle. The key names the member:
// SUBJECT, FROM, TO, CC or BCC (RFC 9051 §6.4.4). An address is searched in the forms Ann Lee
// <ann@example.org> and "Ann Lee" <ann@example.org>, so the needle may be the name, the address or
// both. If the needle is empty, the member need only have a value. For several needles use an
// EnvelopeText.
func (x *Matcher) Envelope(m *Message, key string) bool {
	var t EnvelopeText
	t.Reset(m)
	return x.EnvelopeText(&t, key)
}

// An envelopeReader reads an ENVELOPE written by this package. From other text it returns nothing
// useful, but it does not fail.
type envelopeReader struct{ b []byte }

// skip skips one space and then c. It reports whether c was there.
func (r *envelopeReader) skip(c byte) bool {
	b := bytes.TrimPrefix(r.b, []byte{' '})
	if len(b) == 0 || b[0] != c {
		return false
	}
	r.b = b[1:]
	return true
}

// member skips one member of the ENVELOPE: a string or a list of addresses.
func (r *envelopeReader) member() {
	if !r.skip('(') {
		_, _ = r.nstring()
		return
	}
	for r.skip('(') {
		for range 4 {
			_, _ = r.nstring()
		}
		r.skip(')')
	}
	r.skip(')')
}

// nstring returns the next string, or false for NIL.
func (r *envelopeReader) nstring() (text []byte, ok bool) {
	r.b = bytes.TrimPrefix(r.b, []byte{' '})
	switch {
	case len(r.b) > 0 && r.b[0] == '"':
		if end := bytes.IndexAny(r.b[1:], `"\\`) + 1; end > 0 && r.b[end] == '"' {
			text, r.b = r.b[1:end], r.b[end+1:]
			return text, true
		}
		text, r.b = quoted(r.b, nil)
		return text, true
	case r.skip('{'):
		digits, rest, _ := bytes.Cut(r.b, []byte("}\r\n"))
		n, err := strconv.Atoi(string(digits))
		if err != nil || n < 0 || n > len(rest) {
			r.b = nil
			return nil, false
		}
		r.b = rest[n:]
		return rest[:n], true
	case r.skip('N'):
		r.b = bytes.TrimPrefix(r.b, []byte("IL"))
	}
	return nil, false
}
