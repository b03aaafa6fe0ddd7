package message

import (
	"strings"
	"testing"
)

func TestPlainText(t *testing.T) {
	parts := func(list ...string) string {
		return "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n" + strings.Join(list, "\r\n--b\r\n") + "\r\n--b--\r\n"
	}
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
		{"plain text first", parts(html, "\r\nplain"), 99, "plain", false},
		{"empty plain text", parts("\r\n ", html), 99, "in HTML", false},
		{"attachment", parts("Content-Disposition: attachment\r\n\r\nfile", html), 99, "in HTML", false},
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
