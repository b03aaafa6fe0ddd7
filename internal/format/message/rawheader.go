package message

import (
	"strings"
	"unicode/utf8"
)

// rawHeaderCharset returns the likely charset of header text that is neither encoded nor UTF-8.
// Devices and old programs write it in the charset of the mail's text.
func (p *Part) rawHeaderCharset() charset {
	if p.IsMultipart() {
		for _, child := range p.Children {
			c := child.rawHeaderCharset()
			if c.enc != nil {
				return c
			}
		}
	}
	const sample = "Subject: a+b"
	c := p.charset()
	if c.text([]byte(sample)) != sample { // such as UTF-16, which no header has
		return charsetNamed("")
	}
	return c
}

// decodeHeader is DecodeHeader for a field whose raw text may be in the charset c.
func (c charset) decodeHeader(raw string) string {
	if c.appliesTo(raw) {
		text := c.text([]byte(raw))
		if !strings.ContainsRune(text, utf8.RuneError) {
			raw = text
		}
	}
	return DecodeHeader(raw)
}

// appliesTo reports whether raw header text needs the charset c.
func (c charset) appliesTo(raw string) bool {
	const escape = "\x1b" // ISO-2022-JP has only 7 bits
	return c.enc != nil && (!utf8.ValidString(raw) || strings.Contains(raw, escape))
}

// subjectIn returns Subject, but reads raw text in the charset c.
func (m *Message) subjectIn(c charset) string {
	r := envelopeReader{m.Envelope}
	r.skip('(')
	r.member() // the date
	raw, _ := r.nstring()
	if !c.appliesTo(string(raw)) {
		return m.Subject
	}
	return truncate(c.decodeHeader(string(raw)), maxSubjectKept)
}
