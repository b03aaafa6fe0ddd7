package message

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"
)

func summaryOf(text string) Summary {
	p := NewParser(Limits{})
	p.Write([]byte(strings.ReplaceAll(text, "\n", "\r\n")))
	return p.Finish().Summary()
}

func TestSummary(t *testing.T) {
	for text, want := range map[string]string{
		"": `{"subject":"","preview":""}`,
		"From: Doe, John <j@x>\nSubject: =?utf-8?q?a=1B[2J=C2=9Bb?=\n\n":               `{"from":{"name":"John","address":"j@x"},"subject":"a [2J b","preview":""}`,
		"From: =?utf-8?q?a=1Bb?= <root>\n\n":                                           `{"from":{"name":"a b","address":"root"},"subject":"","preview":""}`,
		"From: =?utf-8?q?a=0D=0Ab?= <a@x>, c@x\nTo: nobody:;\nCc: \"q\\\"\" <d@x>\n\n": `{"from":{"name":"a b","address":"a@x"},"cc":[{"name":"q\"","address":"d@x"}],"subject":"","preview":""}`,
		"Content-Type: multipart/mixed; boundary=b\n\n--b\nContent-Type: image/png; NAME=\"=?utf-8?q?=C3=A4.png?=\"\n\n1\n" +
			"--b\nContent-Type: a/b; name=no\nContent-Disposition: inline; filename=no; filename*1=z; filename*0*=utf-8''x%0Ay\n\n12\n" +
			"--b\nContent-Type: message/rfc822\nContent-Disposition: attachment\n\nContent-Type: a/b; name=inner\n\n--b--\n": `{"subject":"","preview":"","attachments":[` +
			`{"name":"ä.png","type":"image/png","size":1},{"name":"x yz","type":"a/b","size":2},{"type":"message/rfc822","size":31}]}`,
	} {
		if got, err := json.Marshal(summaryOf(text)); err != nil || string(got) != want {
			t.Errorf("%q: %v\n got %s\nwant %s", text, err, got, want)
		}
	}
}

// FuzzSummary: any mail has a Summary of bounded size that JSON can express.
func FuzzSummary(f *testing.F) {
	f.Add("Date: 1 Jan 2026 10:00 +9959\nTo: " + strings.Repeat(strings.Repeat("ä", 200)+" <a@b>,", 150) + "\n\n")
	f.Add("Date: 1 Jan 99999 10:00 +0000\nContent-Type: a/b; name*=''%ff\n\n")
	f.Fuzz(func(t *testing.T, text string) {
		s := summaryOf(text)
		if _, err := json.Marshal(s); err != nil || len(s.To) > maxListed || len(s.Attachments) > maxListed {
			t.Errorf("%v: %+v", err, s)
		}
		for _, c := range s.To {
			if len(c.Name) > maxName || !utf8.ValidString(c.Name) {
				t.Errorf("%q", c.Name)
			}
		}
	})
}

// TestRawHeaders: 8-bit text in the header has the charset of the mail's text, unless it is UTF-8.
func TestRawHeaders(t *testing.T) {
	const cp1251, text = "\xc4\xe8\xf1\xea", "Content-Type: text/plain; charset="
	for _, tt := range []struct{ raw, rest, want string }{
		{cp1251, text + "windows-1251\n\n", "Диск"},
		{cp1251 + " =?utf-8?q?=C3=A4?=", text + "windows-1251\n\n", "Диск ä"},
		{"Диск", text + "windows-1251\n\n", "Диск"},
		{"\xe4\xc9\xd3\xcb", "Content-Type: multipart/mixed; boundary=b\n\n--b\n\n\n--b\n" + text + "koi8-r\n\n--b--\n", "Диск"},
		{"\x93\xfa\x96\x7b", text + "shift_jis\n\n", "日本"},
		{"\xe4b", text + "utf-8\n\n", "äb"},
		{"\xe4b", text + "utf-16\n\n", "äb"},
		{"\xe4b", text + "iso-2022-jp\n\n", "äb"},
		{"\xe4b", text + "unknown\n\n", "äb"},
	} {
		s := summaryOf("From: " + tt.raw + " <a@b>\nSubject: " + tt.raw + "\nContent-Disposition: inline; filename=\"" + tt.raw + "\"\n" + tt.rest)
		if s.Subject != tt.want || s.From.Name != tt.want || len(s.Attachments) > 0 && s.Attachments[0].Name != tt.want {
			t.Errorf("%q, %q: %+v, want %q", tt.raw, tt.rest, s, tt.want)
		}
	}
	if s := summaryOf("Subject: \x1b$BF|K\\\x1b(B\n" + text + "iso-2022-jp\n\n"); s.Subject != "日本" {
		t.Errorf("%q", s.Subject)
	}
}
