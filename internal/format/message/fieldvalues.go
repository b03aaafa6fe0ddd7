package message

import (
	"bytes"
	"io"
	"iter"
	"strings"
	"time"
)

// Fields returns the name and the unfolded value of each field of a header, not decoded.
func Fields(header []byte) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for name, field := range headerFields(header) {
			if len(name) > 0 && !yield(string(name), unfoldedValue(field)) {
				return
			}
		}
	}
}

// FieldValues returns the unfolded values of all fields with this name, not decoded.
func FieldValues(header []byte, name string) []string {
	var values []string
	for found, field := range headerFields(header) {
		if isName(found, name) {
			values = append(values, unfoldedValue(field))
		}
	}
	return values
}

func unfoldedValue(field []byte) string {
	_, value, _ := bytes.Cut(field, []byte{':'})
	unfolded := unfold(make([]byte, 0, len(value)), value)
	return string(bytes.Trim(unfolded, " \t"))
}

// ParseAddresses returns the addresses in the value of a field, without the names of groups.
func ParseAddresses(value string) (list []Address) {
	r := envelopeReader{appendAddresses(nil, []byte(value))}
	r.skip('(')
	for a, ok := r.address(); ok; a, ok = r.address() {
		if a.Host != nil && len(a.Mailbox)+len(a.Host) > 0 {
			list = append(list, a)
		}
	}
	return list
}

// ParseDate reads the date in the value of a field, or returns the zero time.
func ParseDate(value string) time.Time { return parseDate(value) }

// A ContentField is the value of a field with MIME parameters, such as Content-Type or
// Content-Disposition.
type ContentField struct {
	Type, Subtype string // in lower case; "" if missing
	params        []Param
}

// ParseContentField reads an unfolded value, and skips syntax errors.
func ParseContentField(value string) ContentField {
	s := scanner{b: []byte(value)}
	f := ContentField{Type: lowerToken(s.token())}
	if s.skip('/') {
		f.Subtype = lowerToken(s.token())
	}
	f.params = s.params()
	return f
}

// Param returns the value of a parameter in UTF-8 (RFC 2231, RFC 2047), and false if it is missing.
func (f ContentField) Param(name string) (string, bool) {
	name = strings.ToLower(name)
	for _, p := range f.params {
		s, _ := sectionOf(p)
		if s.name == name {
			return paramText(f.params, name, charsetNamed("")), true
		}
	}
	return "", false
}

// StripHTML returns the text that a reader sees in an HTML document, which is in UTF-8.
func StripHTML(html string) string {
	decoder := htmlDecoder{doc: htmlText{layout: &htmlLayout{}}}
	_, _ = io.Copy(&decoder, strings.NewReader(html)) // neither side can fail
	decoder.doc.finish()
	return strings.TrimSpace(padding.ReplaceAllString(string(decoder.doc.text.b), " "))
}
