package message

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/format/message/messagetest"
)

func TestMatchEnvelope(t *testing.T) {
	m := parse(crlf(`From: =?iso-8859-1?q?J=F6rg_Lee?= <joerg (home)@ (my host) example.org>
To: "Lee, Ann" <ann@x.org>, bob@x.org (Bob
  Fox), root, team: eve@x.org, =?utf-8?q?Ch=C3=A9ri?= <ch@x.org>;, none:; (nobody here)
Cc:
Bcc: "the \"boss\"" <boss@x.org>, =?utf-8?b?0JDQvdC90LA=?= <anna@x.org>
Subject: Minutes of the
  last	=?utf-8?q?Caf=C3=A9?= meeting

From: body@x.org
`), 0)
	for _, tt := range []struct {
		key, needle string
		want        bool
	}{
		{"FROM", "jörg", true},
		{"FROM", "JÖRG LEE <joerg@example.org>", true},
		{"from", `"jörg lee" <joerg@`, true},
		{"FROM", "joerg@example.org", true},
		{"FROM", "home", false},
		{"FROM", "=F6rg", false},
		{"FROM", "ann", false},
		{"FROM", "body@x.org", false},
		{"FROM", "", true},
		{"TO", "lee, ann", true},
		{"TO", "Lee, Ann <ann@x.org>", true},
		{"TO", `"Lee, Ann" <ann@x.org>`, true},
		{"TO", "Bob Fox", true},
		{"TO", "Bob Fox <bob@x.org>", true},
		{"TO", "ROOT", true},
		{"TO", "team", true},
		{"TO", "eve@x", true},
		{"TO", "chéri <ch", true},
		{"TO", "none", true},
		{"TO", "nobody", false},
		{"TO", "joerg", false},
		{"CC", "", false},
		{"CC", "a", false},
		{"BCC", `the "boss"`, true},
		{"BCC", "АННА", true},
		{"SUBJECT", "the last café MEETING", true},
		{"SUBJECT", "the  last", true},
		{"SUBJECT", "jörg", false},
		{"SENDER", "jörg", false},
	} {
		if got := NewMatcher(tt.needle).Envelope(m, tt.key); got != tt.want {
			t.Errorf("%s %q: %v", tt.key, tt.needle, got)
		}
	}
	if NewMatcher("").Envelope(parse("\r\n", 0), "SUBJECT") {
		t.Error("a missing subject matches")
	}
}

// TestMatchEnvelopeOddities: the envelope of every mail can be searched, even if it is cut off.
func TestMatchEnvelopeOddities(t *testing.T) {
	x := NewMatcher("zebra")
	for _, o := range messagetest.Oddities() {
		m := parse(o.Mail, 0)
		envelope := m.Envelope
		for n := 0; n <= len(envelope); n += max(1, len(envelope)/10) {
			m.Envelope = envelope[:n]
			for _, key := range []string{"SUBJECT", "FROM", "TO", "BCC"} {
				if x.Envelope(m, key) {
					t.Errorf("%s: %s matches", o.Name, key)
				}
			}
		}
	}
	m := parse("Bcc: zebra\r\nSubject: "+strings.Repeat("(", 2000)+"\r\nTo: \"(\\\"\" <a@b>\r\n\r\n", 0)
	if !x.Envelope(m, "BCC") {
		t.Errorf("not found in %s", m.Envelope)
	}
}
