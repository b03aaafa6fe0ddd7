package message

import (
	"bytes"
	"strings"
	"time"
)

// SortData is the header data of a mail for sorting and threading. The zero value is the data of a
// mail without a header.
type SortData struct {
	Date       time.Time // like Message.Date, but with midnight in place of an invalid time of day
	Subject    []byte    // like Message.Subject
	MessageID  []byte    // like Message.MessageID
	InReplyTo  []byte    // the first id of Message.InReplyTo
	References [][]byte  // like Message.References

	envelope []byte
}

// An Address is an address in an ENVELOPE. A field that is NIL in the ENVELOPE is nil. If Host is
// nil, Mailbox is the name of a group.
type Address struct {
	Name    []byte // with its encoded words
	Mailbox []byte
	Host    []byte
}

// DecodeSortData replaces d by the data of a stored Message. It reuses the memory of d, and d
// shares memory with b. The only error is [ErrCorrupt]. Unlike [Decode], DecodeSortData does not
// read the MIME tree.
func DecodeSortData(b []byte, d *SortData) error {
	*d = SortData{References: d.References[:0]}
	r := decoder{b: b}
	flags, envelope := r.preamble()
	_ = r.length() // the size
	if flags&hasDate != 0 {
		unix, offset := r.varint(), r.varint()
		if unix < minUnix || unix > maxUnix || offset <= -maxZone || offset >= maxZone {
			return ErrCorrupt
		}
		d.Date = time.Unix(unix, 0).UTC()
	} else if len(envelope) > 0 {
		d.Date = dateWithoutTime(envelope)
	}
	d.MessageID = r.bytes()
	for i := range r.count(1) {
		if id := r.bytes(); i == 0 {
			d.InReplyTo = id
		}
	}
	for range r.count(1) {
		d.References = append(d.References, r.bytes())
	}
	d.Subject = r.bytes()
	if r.failed {
		*d = SortData{References: d.References[:0]}
		return ErrCorrupt
	}
	d.envelope = envelope
	return nil
}

// dateWithoutTime reads the Date field in an ENVELOPE as a day without a time of day, for mails
// whose time is invalid (RFC 5256 §2.2).
func dateWithoutTime(envelope []byte) time.Time {
	r := envelopeReader{envelope}
	r.skip('(')
	date, _ := r.nstring()
	words := strings.Fields(string(date))
	for i, word := range words {
		if strings.Contains(word, ":") && word[0] != '+' && word[0] != '-' {
			return parseDate(strings.Join(append(words[:i:i], words[i+1:]...), " "))
		}
	}
	return time.Time{}
}

// Members of an ENVELOPE that are lists of addresses, by their index.
const (
	EnvelopeFrom = 2
	EnvelopeTo   = 5
	EnvelopeCc   = 6
)

// Address returns the first address of a member of the ENVELOPE, and whether there is one.
func (d *SortData) Address(member int) (Address, bool) {
	r := addressesOf(d.envelope, member)
	return r.address()
}

// addressesOf returns a reader at the first address of a member of an ENVELOPE.
func addressesOf(envelope []byte, member int) envelopeReader {
	r := envelopeReader{envelope}
	r.skip('(')
	for range member {
		r.member()
	}
	if !r.skip('(') {
		return envelopeReader{}
	}
	return r
}

// address returns the next address of a list, and whether there is one.
func (r *envelopeReader) address() (a Address, ok bool) {
	if !r.skip('(') {
		return a, false
	}
	a.Name, _ = r.nstring()
	_, _ = r.nstring() // the source route
	a.Mailbox, _ = r.nstring()
	a.Host, _ = r.nstring()
	r.skip(')')
	return a, true
}

// NormalMessageID returns a message id without the quotes of its left side: ids that differ only in
// quotes are equal (RFC 5256 §3). The result may share memory with id.
func NormalMessageID(id []byte) []byte {
	if bytes.IndexByte(id, '"') < 0 {
		return id
	}
	normal := make([]byte, 0, len(id))
	inQuotes := false
	for i := 0; i < len(id); i++ {
		switch {
		case id[i] == '"':
			inQuotes = !inQuotes
			continue
		case id[i] == '\\' && inQuotes && i+1 < len(id):
			i++
		}
		normal = append(normal, id[i])
	}
	return normal
}
