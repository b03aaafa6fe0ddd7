package message

import (
	"bytes"
	"io"
	"strings"
	"time"
)

// FieldValues returns the unfolded values of all fields with this name, not decoded.
func FieldValues(header []byte, name string) (values []string) {
	for n, field := range headerFields(header) {
		if isName(n, name) {
			_, value, _ := bytes.Cut(field, []byte{':'})
			values = append(values, strings.Trim(string(unfold(nil, value)), " \t"))
		}
	}
	return values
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

// Readable is Text, but without the markup of HTML.
func (p *Part) Readable(mail io.ReaderAt) io.Reader {
	if p.isHTML() {
		return strings.NewReader(htmlAsText(p.Text(mail)))
	}
	return p.Text(mail)
}
