package message

import (
	"strings"
	"testing"
)

// TestPhrase: a phrase is found wherever its line ends, and the index has its words. It is not found
// over the end of a header field.
func TestPhrase(t *testing.T) {
	const header = "Subject: the annual\r\n\treport\r\nReport-To: me\r\nContent-Type: text/plain; charset="
	for _, tt := range []struct {
		charset, text, needle string
		want                  bool
	}{
		{"utf-8", "Please send the annual\r\nreport.", "annual report", true},
		{"utf-8", "format=flowed: annual \r\nreport", "annual  report", true},
		{"utf-8", "an indented annual\n\t report", "annual report", true},
		{"utf-8", "two lines: annual report", "annual\r\nreport", true},
		{"utf-8", "der jährliche\r\nBericht", "jährliche bericht", true},
		{"utf-16le", "a\x00 \x00\r\x00\n\x00b\x00", "a b", true},
		{"utf-8", "the annualreport", "annual report", false},
		{"utf-8", strings.Repeat("x", matchBlock-7) + "annual\r\nreport", "annual report", true},
		{"utf-8", strings.Repeat("x", matchBlock-9) + "annual \r\n report ü", "annual report ü", true},
		{"utf-8", "", "annual report", true}, // in the subject
		{"utf-8", "", "report report-to", false},
	} {
		mail := header + tt.charset + "\r\n\r\n" + tt.text
		m := parse(mail, 0)
		got, err := NewMatcher(tt.needle).Text(m, strings.NewReader(mail), false)
		if err != nil || got != tt.want && tt.text != "" {
			t.Errorf("%q in %.50q: %v, %v", tt.needle, tt.text, got, err)
		}
		if tt.text == "" && NewMatcher(tt.needle).Header([]byte(header), "subject") != tt.want {
			t.Errorf("%q in the subject: %v", tt.needle, !tt.want)
		}
		c := collect(t, new(SearchedText), m, mail)
		if tt.want && !c.contains(tt.needle, "", InBody, InHeader) {
			t.Errorf("the text for the index lacks words of %q", tt.needle)
		}
	}
	if got := FoldPhrase(" One\r\n\tTWO "); got != "one two" {
		t.Errorf("%q", got)
	}
}

// TestCharsetInHTML: HTML may name its charset only in its text. The name in the header counts more.
func TestCharsetInHTML(t *testing.T) {
	const russian = "\xcf\xf0\xe8\xe2\xe5\xf2" // in windows-1251
	for _, tt := range []struct{ header, html string }{
		{"text/html", `<meta charset="windows-1251"><p>` + russian},
		{"text/html; charset=us-ascii", `<html><head><META http-equiv="Content-Type" content="text/html; charset=windows-1251"></head>` + russian},
		{"text/html; charset=windows-1251", `<meta charset="utf-8">` + russian},
		{"text/html", `<meta charset="utf-8">Привет`},
		{"text/html", `<meta charset="iso-8859-1">Привет`}, // another program has converted the text
		{"text/html", `<meta charset="unknown">Привет`},
		{"text/html", "<p>" + strings.Repeat("Hello ", 400) + "Привет"},
	} {
		mail := "Content-Type: " + tt.header + "\r\n\r\n" + tt.html
		m := parse(mail, 0)
		found, err := NewMatcher("привет").Text(m, strings.NewReader(mail), false)
		if !found || err != nil || !strings.Contains(m.Preview, "Привет") && len(tt.html) < 1000 {
			t.Errorf("%s %.80s: %v, %v, %q", tt.header, tt.html, found, err, m.Preview)
		}
		indexed := false
		if _, err := new(SearchedText).Each(m, strings.NewReader(mail), func(p Piece) {
			indexed = indexed || strings.Contains(string(p.Text), "привет")
		}, InBody); !indexed || err != nil {
			t.Errorf("%s %.80s is not in the index: %v", tt.header, tt.html, err)
		}
	}
}
