package message

import (
	"strings"
	"testing"
)

// multipartOf returns a multipart of a subtype, which is also its boundary.
func multipartOf(subtype string, parts ...string) string {
	line := "\r\n--" + subtype
	return "Content-Type: multipart/" + subtype + "; boundary=" + subtype + "\r\n" + line + "\r\n" + strings.Join(parts, line+"\r\n") + line + "--\r\n"
}

func TestPlainText(t *testing.T) {
	const html = "Content-Type: text/html\r\n\r\n<style>p {}</style><p>in <b>HTML</b></p>"
	for _, c := range []struct {
		name, mail string
		limit      int
		want       string
		truncated  bool
	}{
		{"line ends", "\r\none\r\ntwo\r\n", 8, "one\ntwo\n", false},
		{"only line ends", "\r\n\r\n\r\n\r\n", 2, "\n\n", true},
		{"cut between characters", "Content-Type: text/plain; charset=utf-8\r\n\r\naé", 2, "a", true},
		{"decoded", "Content-Type: text/plain; charset=iso-8859-1\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\ncaf=E9", 99, "café", false},
		{"plain text first", multipartOf("alternative", html, "\r\nplain"), 99, "plain", false},
		{"empty plain text", multipartOf("alternative", "\r\n ", html), 99, "in HTML\n", false},
		{"attachment", multipartOf("mixed", "Content-Disposition: attachment\r\n\r\nfile", html), 99, "in HTML\n", false},
		{"around a picture", multipartOf("mixed", "\r\nbefore", "Content-Type: image/png\r\n\r\nPNG", "\r\nafter"), 99, "before\n\nafter\n", false},
		{"second part cut", multipartOf("mixed", "\r\nbefore", "\r\nafter"), 7, "before\n", true},
		{"footer", multipartOf("mixed", html, "\r\nfooter"), 99, "in HTML\n\nfooter\n", false},
		{"forwarded", multipartOf("mixed", "\r\n", "Content-Type: message/rfc822\r\n\r\nSubject: x\r\n\r\ninner"), 99, "inner\n", false},
		{"links", "Content-Type: text/html\r\n\r\n<head><xml>96</xml><link href=x.css></head><p>Hi" + strings.Repeat("&zwnj;&nbsp;", 99) +
			`you</p><a title="t" href="https://x.example/?a=1&amp;b=2">Confirm</a><a href="#top"></a>`, 99, "Hi you\n\nConfirm\n\nhttps://x.example/?a=1&b=2\n", false},
		{"no text", "Content-Type: image/png\r\n\r\nPNG", 99, "", false},
	} {
		p := NewParser(Limits{})
		p.Write([]byte(c.mail))
		got, truncated := p.Finish().PlainText(strings.NewReader(c.mail), c.limit)
		if got != c.want || truncated != c.truncated {
			t.Errorf("%s: %q, truncated: %t", c.name, got, truncated)
		}
	}
}

// TestPreviewOfSeveralParts: the preview is that of the first text, and of alternatives the plain one.
func TestPreviewOfSeveralParts(t *testing.T) {
	const html, plain = "Content-Type: text/html\r\n\r\n<p>HTML", "\r\nplain"
	for mail, want := range map[string]string{
		multipartOf("mixed", html, plain):                                           "HTML",
		multipartOf("mixed", html, multipartOf("alternative", plain, html)):         "HTML",
		multipartOf("mixed", "Content-Type: text/html\r\n\r\n<img>", plain):         "plain",
		multipartOf("alternative", multipartOf("related", html), plain):             "plain",
		multipartOf("mixed", plain, "\r\nsecond"):                                   "plain",
		multipartOf("mixed", "\r\n ", "Content-Type: message/rfc822\r\n\r\n"+plain): "plain",
	} {
		p := NewParser(Limits{})
		p.Write([]byte(mail))
		if got := p.Finish().Preview; got != want {
			t.Errorf("%q has the preview %q, want %q", mail, got, want)
		}
	}
}
