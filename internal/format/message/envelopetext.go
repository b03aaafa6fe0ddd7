package message

import (
	"bytes"
	"strings"
)

// An EnvelopeText has the text of one mail's ENVELOPE in the form in which Matchers search it. It
// prepares each member of the ENVELOPE (SUBJECT, FROM, ...) only once, for any number of Matchers:
// clients search for hundreds of senders with one SEARCH. The zero value is ready for Reset.
type EnvelopeText struct {
	envelope []byte
	members  [len(envelopeFields)]memberText
	line     []byte
}

// A memberText is the text of one member of an ENVELOPE, in the form of foldText.
type memberText struct {
	ready  bool
	exists bool // the member is not NIL
	text   []byte
}

// Reset makes t the text of m's ENVELOPE. It reuses the memory of the text that t had before.
func (t *EnvelopeText) Reset(m *Message) {
	t.envelope = m.Envelope
	for i := range t.members {
		t.members[i].ready = false
	}
}

// EnvelopeText returns the same as Matcher.Envelope for the mail whose ENVELOPE is in t.
func (x *Matcher) EnvelopeText(t *EnvelopeText, key string) bool {
	for i, name := range envelopeFields {
		if name == "" || !strings.EqualFold(name, key) {
			continue
		}
		m := &t.members[i]
		if !m.ready {
			t.read(i)
		}
		return m.exists && bytes.Contains(m.text, x.needle)
	}
	return false
}

// read prepares the text of the ENVELOPE's member with index n.
func (t *EnvelopeText) read(n int) {
	m := &t.members[n]
	*m = memberText{ready: true, text: m.text[:0]}
	r := envelopeReader{t.envelope}
	r.skip('(')
	for range n {
		r.member()
	}
	if envelopeFields[n] == "SUBJECT" {
		subject, ok := r.nstring()
		m.exists = ok
		m.add(subject)
		return
	}
	m.exists = r.skip('(')
	for m.exists && r.skip('(') {
		name, _ := r.nstring()
		_, _ = r.nstring() // the source route
		mailbox, _ := r.nstring()
		host, isAddress := r.nstring()
		if !r.skip(')') {
			return
		}
		if !isAddress { // the start or the end of a group
			m.add(mailbox)
			continue
		}
		t.line = append(append(t.line[:0], '<'), mailbox...)
		if len(host) > 0 {
			t.line = append(append(t.line, '@'), host...)
		}
		t.line = append(t.line, '>')
		if len(name) == 0 {
			m.add(t.line)
			continue
		}
		address := string(t.line)
		for _, quote := range []string{`"`, ""} {
			t.line = append(append(append(t.line[:0], quote...), name...), quote...)
			m.add(append(append(t.line, ' '), address...))
		}
	}
}

// add adds a line in the form of foldText, with single spaces.
func (m *memberText) add(line []byte) {
	x := Matcher{ascii: true, window: m.text}
	x.addField(line)
	m.text = append(x.window[:len(m.text)+len(singleSpaces(x.window[len(m.text):], false))], '\n')
}
