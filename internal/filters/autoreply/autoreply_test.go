package autoreply

import (
	"bytes"
	"io"
	"maps"
	"mime"
	"mime/quotedprintable"
	"net/mail"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/starling-mail/starling/internal/sieve"
)

const toAnn = "To: Ann <ann@example.org>\r\n"

func arrived(sender, header string) Delivery {
	return Delivery{
		Header:     []byte(header),
		Sender:     sender,
		Own:        []string{"ann@example.org", "info@example.org"},
		Separators: "+",
		Hostname:   "mx.example.org",
		Now:        time.Date(2026, 1, 5, 10, 0, 0, 0, time.UTC),
	}
}

func parse(t *testing.T, text []byte, err error) *mail.Message {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	m, err := mail.ReadMessage(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func subjectOf(t *testing.T, m *mail.Message) string {
	t.Helper()
	subject, err := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
	if err != nil {
		t.Fatal(err)
	}
	return subject
}

func TestWhichMailIsAnswered(t *testing.T) {
	const carol = "carol@example.net"
	for _, c := range []struct {
		sender, header     string
		answered, notified bool
	}{
		{carol, toAnn, true, true},
		{carol, "Cc: bob@example.org, INFO@example.org\r\n", true, true},
		{carol, "Resent-To: team: ann+x@example.org;\r\n", true, true},
		{carol, "To: old@example.com\r\n", true, true},
		{carol, toAnn + "Auto-Submitted: No (a person)\r\nPrecedence: first-class\r\nX-Auto-Response-Suppress: DR\r\n", true, true},
		{"owner@example.net", toAnn, true, true},
		{carol, "To: bob@example.org\r\n", false, true},
		{carol, "To: \"ann@example.org\" <bob@example.org>\r\n", false, true},
		{"Ann+x@example.org", toAnn, false, true},
		{"old@example.com", toAnn, false, true},
		{"carol", toAnn, false, true},
		{"", toAnn, false, false},
		{"MAILER-DAEMON", toAnn, false, true},
		{"no-reply@example.net", toAnn, false, true},
		{"owner-talk@example.net", toAnn, false, true},
		{"talk-bounces+ann=example.org@example.net", toAnn, false, true},
		{carol, toAnn + "list-id: <talk.example.net>\r\n", false, true},
		{carol, toAnn + "Auto-Submitted: no\r\nAuto-Submitted: notice\r\n", false, false},
		{carol, toAnn + "Precedence: Bulk\r\n", false, true},
		{carol, toAnn + "X-Auto-Response-Suppress: DR,OOF\r\n", false, true},
	} {
		d := arrived(c.sender, c.header)
		_, noReply := Vacation(d, &sieve.Vacation{Addresses: []string{"old@example.com"}})
		_, noNotification := Notification(d, sieve.Notification{To: []string{"phone@example.com"}})
		if (noReply == nil) != c.answered || (noNotification == nil) != c.notified {
			t.Errorf("%q, %q: reply: %v, notification: %v", c.sender, c.header, noReply, noNotification)
		}
	}
}

func TestVacation(t *testing.T) {
	header := toAnn + "Subject: =?iso-8859-1?q?Gr=FC=DFe?=\r\nMessage-ID: <2@example.net>\r\nReferences: <1@example.net>\r\n"
	text, err := Vacation(arrived("carol c@example.net", header), &sieve.Vacation{Text: "Bin weg.\r\nGrüße"})
	m := parse(t, text, err)
	for name, want := range map[string]string{
		"From":           "<ann@example.org>",
		"To":             `<"carol c"@example.net>`,
		"Date":           "Mon, 05 Jan 2026 10:00:00 +0000",
		"In-Reply-To":    "<2@example.net>",
		"References":     "<1@example.net> <2@example.net>",
		"Auto-Submitted": "auto-replied",
	} {
		if got := m.Header.Get(name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	body, err := io.ReadAll(quotedprintable.NewReader(m.Body))
	if subject := subjectOf(t, m); err != nil || subject != "Auto: Grüße" || string(body) != "Bin weg.\r\nGrüße" {
		t.Errorf("%q, %q, %v", subject, body, err)
	}
}

// Some editors of scripts encode the subject. A user who types such characters into the settings means them.
func TestEncodedSubject(t *testing.T) {
	const encoded = "=?utf-8?q?Gr=C3=BC=C3=9Fe?="
	for _, c := range []struct {
		source        sieve.Source
		subject, want string
	}{
		{sieve.UserScript, encoded, "Grüße"},
		{sieve.UserScript, "=?utf-8?q?a=0D=0ABcc:_eve@example.com?=", "a  Bcc: eve@example.com"},
		{sieve.UserSettings, encoded, encoded},
	} {
		text, err := Vacation(arrived("carol@example.net", toAnn), &sieve.Vacation{Subject: c.subject, Origin: sieve.Origin{Source: c.source}})
		m := parse(t, text, err)
		if got := subjectOf(t, m); !slices.Equal(strings.Fields(got), strings.Fields(c.want)) || m.Header.Get("Bcc") != "" {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestFromIsTheUsers(t *testing.T) {
	for _, c := range []struct{ to, from, want string }{
		{"info@example.org", "", "<info@example.org>"},
		{"old@example.com", "", "<ann@example.org>"},
		{"ann@example.org", "Ann <info@example.org>", `"Ann" <info@example.org>`},
		{"ann@example.org", "The boss <boss@example.org>", "<ann@example.org>"},
		{"ann@example.org", "old@example.com", "<ann@example.org>"},
		{"ann@example.org", "info@example.org, boss@example.org", "<ann@example.org>"},
	} {
		d := arrived("carol@example.net", "To: "+c.to+"\r\n")
		text, err := Vacation(d, &sieve.Vacation{From: c.from, Addresses: []string{"old@example.com"}})
		if got := parse(t, text, err).Header.Get("From"); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestMIME(t *testing.T) {
	entity := "Content-Type: text/html\nBcc: eve@example.com\nFrom: boss@example.org\n\n<p>away</p>\n"
	text, err := Vacation(arrived("carol@example.net", toAnn), &sieve.Vacation{Text: entity, MIME: true})
	m := parse(t, text, err)
	body, _ := io.ReadAll(m.Body)
	if m.Header.Get("Content-Type") != "text/html" || m.Header.Get("Bcc") != "" || len(m.Header["From"]) != 1 || string(body) != "<p>away</p>\r\n" {
		t.Errorf("%q", text)
	}
}

func TestNotification(t *testing.T) {
	n := sieve.Notification{To: []string{`"a b"@example.com`, "c@example.com"}, Cc: []string{"d@example.com"}, Importance: 1}
	text, err := Notification(arrived("carol@example.net", "Subject: hello\r\n"), n)
	m := parse(t, text, err)
	for name, want := range map[string]string{
		"To":             `<"a b"@example.com>, <c@example.com>`,
		"Cc":             "<d@example.com>",
		"Subject":        "hello",
		"Importance":     "high",
		"Auto-Submitted": `auto-notified; owner-email="ann@example.org"`,
	} {
		if got := m.Header.Get(name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

// FuzzTextStaysText: no text adds a field, a control character or a long line, or is decoded by the reader.
func FuzzTextStaysText(f *testing.F) {
	for _, seed := range []string{
		"a\r\nBcc: eve@example.com", "a\nb\rc\x00d\x1b\u0085\u2028", "=?utf-8?q?a=0D=0Ab?=", "\xff\xfe", "\r\n.\r\n",
		strings.Repeat("x", 5000), strings.Repeat("🙂", 5000), strings.Repeat("ü ", 500) + "<info@example.org>",
	} {
		f.Add(seed)
	}
	fields := func(m *mail.Message) []string { return slices.Sorted(maps.Keys(m.Header)) }
	f.Fuzz(func(t *testing.T, text string) {
		d := arrived("carol@example.net", toAnn)
		plain, err := Vacation(d, &sieve.Vacation{})
		want := fields(parse(t, plain, err))
		reply, err := Vacation(d, &sieve.Vacation{Subject: "x" + text, From: text, Text: text, Origin: sieve.Origin{Source: sieve.UserSettings}})
		m := parse(t, reply, err)
		if got := fields(m); !slices.Equal(got, want) {
			t.Errorf("fields %q, want %q", got, want)
		}
		if got := subjectOf(t, m); got != strings.TrimSpace(oneLine("x"+text, maxSubject)) && got != oneLine("x"+text, maxSubject) { // a parser trims plain text
			t.Errorf("subject %q", got)
		}
		for line := range strings.SplitSeq(string(reply), "\r\n") {
			if len(line) > 998 || strings.ContainsFunc(line, func(r rune) bool { return unicode.IsControl(r) && r != '\t' }) {
				t.Errorf("line %.100q", line)
			}
		}
	})
}
