package message

import (
	"bytes"
	"encoding/base64"
	"io"
	"mime/quotedprintable"
	"regexp"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"pgregory.net/rapid"
)

// htmlMail returns a mail with this HTML in UTF-8.
func htmlMail(html string) string { return "Content-Type: text/html; charset=utf-8\r\n\r\n" + html }

func textOfHTML(t testing.TB, html string) string {
	text, err := io.ReadAll(&htmlReader{r: strings.NewReader(html), in: make([]byte, transferBuffer)})
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestMatchHTML: SEARCH and FUZZY find the text that a reader sees, and no markup.
func TestMatchHTML(t *testing.T) {
	for _, tt := range []struct{ html, found, missed string }{
		{"Herr M&uuml;ller, M&#252;nchen, K&#xF6;ln, 5&euro;", "müller|münchen|KÖLN|5€", "uuml|&|#"},
		{"invoice <b>total</b>", "invoice total|TOTAL|invoice \r\n total", "<b>|invoicetotal"},
		{"In<b>voice</b> f<FONT color=red>or</FONT> y<o:p></o:p>ou", "invoice for you", "font|color|red"},
		{"In&shy;voice, In\u00advoice", "invoice, invoice", "shy"},
		{"<div>one</div><div>two</div>three<br>four<p>five", "one two three four five", "onetwo|threefour|div"},
		{"<table><tr><td>Total</td><td>5</td></tr><tr><td>Tax</td></tr></table>", "total 5 tax", "total5|5tax|td"},
		{"one\r\n  two&nbsp;&nbsp;\tthree\u00a0four", "one two three four|one\r\ntwo", "onetwo|nbsp"},
		{"<!-- hidden --> one <!--> two <!-- a > b -- c ---> three <!-- x --!> four", "one two three four", "hidden|a > b|x"},
		{"<!--[if mso]>outlook<![endif]--><!--[if !mso]><!-->others<!--<![endif]--><![if !mso]>seen<![endif]>", "othersseen", "outlook|endif"},
		{"<STYLE type='a'>p {color: red} </stylex> <b></STYLE >a<script>if (a</b/.c) '</p>'</script>b", "ab", "color|stylex|if ("},
		{`<a href="https://example.org/?a=1&copy=2&amp;b=3">here</a>`, "example.org/?a=1&copy=2&b=3|here", "amp;|©|here https|3here"},
		{`<img ALT = 'A &lt;red&gt; &amp blue` + "\n" + `house' src="cid:1"><i title=short class=wide>x</i>`, "a <red> & blue house|short", "cid|wide|house short|x a"},
		{`In<a title="why" href=http://example.org/a/>voice</a>`, "invoice|why|example.org/a/", "inwhy|whyhttp"},
		{"1 < 2, 3<4, a <- b, x &lt;b&gt; y, AT&T, &unknown; &", "1 < 2, 3<4, a <- b, x <b> y, at&t, &unknown; &", "lt;"},
		{"a</>b</ x>c<?php d ?>e</b title=no>f", "abcef", "php|no"},
		{"<p>open <b>bold <a href='x>lost", "open bold|lost", "href"},
		{"text <", "text <", ""},
		{"text &amp", "text &", "amp"},
		{"text <!-- never closed", "text", "never"},
		{"e&#769;t&eacute;", "été", "769"},
		{"<script/src=a>hidden</script\n>seen", "seen", "hidden"},
		{"<title>Offer</title><body>Hello", "offer hello", "title"},
	} {
		mail := htmlMail(tt.html)
		m := parse(mail, 0)
		match := func(needle string) bool {
			found, err := NewMatcher(needle).Text(m, strings.NewReader(mail), false)
			if err != nil {
				t.Fatal(err)
			}
			return found
		}
		for needle := range strings.SplitSeq(tt.found, "|") {
			if !match(needle) {
				t.Errorf("%q is not found in %q: %q", needle, tt.html, textOfHTML(t, tt.html))
			}
			if _, rest := nextWord([]byte(needle)); len(rest) < len(needle) && relevance(t, needle, mail) == 0 {
				t.Errorf("FUZZY does not find %q in %q", needle, tt.html)
			}
		}
		for needle := range strings.SplitSeq(tt.missed, "|") {
			if needle != "" && match(needle) {
				t.Errorf("%q is found in %q: %q", needle, tt.html, textOfHTML(t, tt.html))
			}
		}
	}
}

// htmlPieces are pieces of HTML, whole and broken.
var htmlPieces = []string{"a", "B", "invoice", " ", "\r\n", "é", "e\u0301", "漢", "\u00a0", "\u00ad", "°", "<b>", "</b>", "<p>", "<td", ">", "<", "/", "&", "&amp;", "&uuml;", "&eacute", "&#769;", "&nbsp;", "&copy=", ";", "\"", "'", "=",
	"<!--", "-->", "--", "!", "<style>", "</style>", "<script", "</script ", "<a href=\"", "<img alt='x y'", " title=", " class=\"c d\""}

func randomHTML(t *rapid.T) string {
	pieces := rapid.SliceOfN(rapid.SampledFrom(htmlPieces), 0, 40)
	filler := rapid.SampledFrom([]int{0, 0, 0, transferBuffer - 20, matchBlock - 20, 2 * matchBlock}).Draw(t, "filler")
	return strings.Join(pieces.Draw(t, "start"), "") + strings.Repeat("x", filler) + strings.Join(pieces.Draw(t, "end"), "")
}

// TestMatchHTMLNaive: a search finds exactly the needles in the text of the whole document, in all
// transfer encodings, and the text for the index has them all.
func TestMatchHTMLNaive(t *testing.T) {
	var s SearchedText
	matches := 0
	rapid.Check(t, func(t *rapid.T) {
		html := randomHTML(t)
		var b strings.Builder
		b.WriteString("Content-Type: text/html; charset=utf-8\r\nContent-Transfer-Encoding: ")
		switch rapid.SampledFrom([]string{"8bit", "base64", "quoted-printable"}).Draw(t, "encoding") {
		case "8bit":
			b.WriteString("8bit\r\n\r\n" + html)
		case "base64":
			b.WriteString("base64\r\n\r\n" + base64.StdEncoding.EncodeToString([]byte(html)))
		default:
			b.WriteString("quoted-printable\r\n\r\n")
			w := quotedprintable.NewWriter(&b)
			w.Binary = true
			_, _ = io.WriteString(w, html)
			_ = w.Close()
		}
		mail := b.String()
		m := parse(mail, 0)
		c := collect(t, &s, m, mail)
		all, err := io.ReadAll(m.Root.searched(strings.NewReader(mail)))
		if err != nil {
			t.Fatal(err)
		}
		for _, source := range []string{string(all), html} {
			runes := []rune(source)
			at := rapid.IntRange(0, len(runes)).Draw(t, "at")
			needle := string(runes[at:min(len(runes), at+rapid.IntRange(1, 12).Draw(t, "length"))])
			if needle == "" {
				continue
			}
			got, err := NewMatcher(needle).Text(m, strings.NewReader(mail), false)
			if err != nil {
				t.Fatal(err)
			}
			text := regexp.MustCompile(`[\t ]+`).ReplaceAll(foldText(nil, string(all)), []byte{' '})
			if want := bytes.Contains(text, whiteSpace.ReplaceAll(foldText(nil, needle), []byte{' '})); got != want {
				t.Fatalf("%q in %q: %v", needle, all, got)
			}
			if got {
				matches++
			}
			c.checkNeedle(t, m, mail, needle)
		}
	})
	if matches == 0 {
		t.Error("no needle was found")
	}
}

// TestHTMLMemory: long tokens and many values do not stay in memory, and the text after them is
// still found.
func TestHTMLMemory(t *testing.T) {
	const size = 6 * maxHTMLValues
	for _, tt := range []struct{ name, start, repeat, end string }{
		{"text", "", "text", ""},
		{"open tags", "", "<", " "},
		{"references", "", "&", " "},
		{"long reference", "&", "a", " "},
		{"comment", "<!--", "-<!--", "-->"},
		{"script", "<script>", "</script", "</script>"},
		{"tag name", "<", "a", ">"},
		{"attributes", "<a", " href", ">"},
		{"value", "<a href='", "x", "'>"},
		{"other value", "<a class='", "x", "'>"},
		{"values", "", "<a href=x>", ""},
	} {
		piece := []byte(strings.Repeat(tt.repeat, matchBlock/len(tt.repeat)))
		var h htmlText
		h.add([]byte(tt.start))
		for range size / len(piece) {
			h.text.b = h.text.b[:0]
			h.add(piece)
		}
		h.add([]byte(tt.end + "needle"))
		if !strings.HasSuffix(string(h.text.b), "needle") {
			t.Errorf("%s: the text after it is missing", tt.name)
		}
		if kept := cap(h.text.b) + cap(h.values.b) + cap(h.entity) + cap(h.name); kept > 4*maxHTMLValues {
			t.Errorf("%s: %d octets are kept", tt.name, kept)
		}
	}
}

// FuzzHTML: the text does not depend on the sizes of the pieces read, and is valid.
func FuzzHTML(f *testing.F) {
	for _, s := range []string{
		"<p class=\"a>b\">M&uuml;ller &amp &#x41;&nbsp;<b>x</b></p><!-- c --!>d",
		"<style><!-- p {} --></STYLE><script>'</scriptx'</script\n>a < b &copy=1 \u00a0\u00ad°",
		"<a href=x?a=1&copy=2&amp;b title='a&quot' alt = \"\n\">t</a></ x><!x><!-><?y>&",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		s = strings.ToValidUTF8(s, "")
		whole := textOfHTML(t, s)
		pieces, err := io.ReadAll(&htmlReader{r: iotest.OneByteReader(strings.NewReader(s)), in: make([]byte, 1)})
		if string(pieces) != whole || err != nil || !utf8.ValidString(whole) {
			t.Errorf("%q: %q, in pieces %q, %v", s, whole, pieces, err)
		}
		for line := range strings.Lines(whole) {
			if strings.Contains(line, "  ") || strings.ContainsAny(line, "\r\t\u00a0\u00ad") {
				t.Errorf("%q: %q has white space other than single spaces", s, line)
			}
		}
	})
}

// newsletter returns HTML with many tags and links, as mail programs write it.
func newsletter(size int) string {
	var b strings.Builder
	b.WriteString("<html><head><style>\ntd {font-family: sans-serif; color: #333}\n</style></head><body>\n<table width=\"600\" cellpadding=\"0\">\n")
	for b.Len() < size {
		b.WriteString("<tr><td style=\"padding: 0 10px; font-size: 14px\"><font color=\"#333333\">The quick brown <b>fox</b> jumps over\nthe lazy dog&nbsp;&amp; sleeps.</font>" +
			"<a href=\"https://news.example.org/click?id=83745&amp;to=lazy\" style=\"color: #06c\">Read more</a></td></tr>\n")
	}
	return b.String() + "</table></body></html>\n"
}

// BenchmarkMatchHTML searches newsletters for a word that they do not contain. Each newsletter is
// searched as HTML, and once more with its source as plain text.
func BenchmarkMatchHTML(b *testing.B) {
	html := newsletter(30_000)
	var quoted strings.Builder
	w := quotedprintable.NewWriter(&quoted)
	_, _ = io.WriteString(w, html)
	_ = w.Close()
	for _, bb := range []struct{ name, encoding, body, needle string }{
		{"8bit", "8bit", html, "zebra"},
		{"8bit non-ASCII", "8bit", strings.ReplaceAll(html, "quick", "flüchtig"), "zèbre"},
		{"quoted-printable", "quoted-printable", quoted.String(), "zebra"},
		{"base64", "base64", base64.StdEncoding.EncodeToString([]byte(html)), "zebra"},
		{"short", "8bit", newsletter(1000), "zebra"},
	} {
		for _, subtype := range []string{"plain", "html"} {
			mail := "Content-Type: text/" + subtype + "; charset=utf-8\r\nContent-Transfer-Encoding: " + bb.encoding + "\r\n\r\n" + bb.body
			b.Run(bb.name+"/"+subtype, func(b *testing.B) {
				m, r, x := parse(mail, 0), strings.NewReader(mail), NewMatcher(bb.needle)
				b.SetBytes(int64(len(mail)))
				b.ReportAllocs()
				for b.Loop() {
					if found, err := x.Text(m, r, false); found || err != nil {
						b.Fatal(found, err)
					}
				}
			})
		}
	}
}

// BenchmarkSearchedHTML extracts the text of a newsletter for an index, from HTML and from the same
// source as plain text.
func BenchmarkSearchedHTML(b *testing.B) {
	for _, subtype := range []string{"plain", "html"} {
		b.Run(subtype, func(b *testing.B) {
			mail := "Content-Type: text/" + subtype + "; charset=utf-8\r\n\r\n" + newsletter(30_000)
			m, r := parse(mail, 0), strings.NewReader(mail)
			var s SearchedText
			b.SetBytes(int64(len(mail)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := s.Each(m, r, func(Piece) {}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
