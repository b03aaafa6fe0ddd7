package message

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/format/message/messagetest"
)

// TestEnvelopeText shows that an EnvelopeText used for many mails and needles finds the same as
// Matcher.Envelope.
func TestEnvelopeText(t *testing.T) {
	var text EnvelopeText
	mails := []string{
		"From: =?iso-8859-1?q?J=F6rg_Lee?= <joerg@example.org>\r\nTo: \"Lee,  Ann\" <ann@x.org>, root, team: eve@x.org;\r\nSubject: last\tCaf\u00e9\r\n\r\n",
		"From: \u017fam <\u212aim@x.org>\r\nCc:\r\nBcc: J\u00f6rg <j@x.org>, ann@x.org\r\n\r\n",
		"\r\n",
	}
	for _, o := range messagetest.Oddities() {
		mails = append(mails, o.Mail)
	}
	found := 0
	for _, mail := range mails {
		m := parse(mail, 0)
		text.Reset(m)
		needles := []string{"", "zebra", "J\u00d6RG", "sam", "lee, ann <ann"}
		header := DecodeHeader(mail[:min(len(mail), 2000)])
		for i := 0; i+6 < len(header); i += 1 + len(header)/50 {
			if s := header[i : i+6]; utf8.ValidString(s) && !strings.ContainsAny(s, "\r\n") {
				needles = append(needles, s)
			}
		}
		for _, needle := range needles {
			x := NewMatcher(needle)
			for _, key := range []string{"subject", "FROM", "TO", "CC", "BCC", "SENDER"} {
				want := x.Envelope(m, key)
				if got := x.EnvelopeText(&text, key); got != want {
					t.Errorf("%s %q in %s: %v, want %v", key, needle, m.Envelope, got, want)
				}
				if want {
					found++
				}
			}
		}
	}
	if found < 100 {
		t.Errorf("only %d matches", found)
	}
}
