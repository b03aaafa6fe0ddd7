package message

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"

	"golang.org/x/text/unicode/norm"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/format/message/messagetest"
)

// collected is the text of one mail by area and name.
type collected struct {
	text  map[Area]map[string]*strings.Builder
	whole bool
}

func collect(t rapid.TB, s *SearchedText, m *Message, mail string) collected {
	c := collected{text: map[Area]map[string]*strings.Builder{}}
	whole, err := s.Each(m, strings.NewReader(mail), func(p Piece) {
		names := c.text[p.Area]
		if names == nil {
			names = map[string]*strings.Builder{}
			c.text[p.Area] = names
		}
		b := names[string(p.Name)]
		if b == nil {
			b = new(strings.Builder)
			names[string(p.Name)] = b
		}
		if !p.Continued {
			b.WriteString("\n") // no word crosses it
		}
		b.Write(p.Text)
	})
	if err != nil {
		t.Fatal(err)
	}
	c.whole = whole
	return c
}

// contains reports whether each word of needle is in the collected text of one field, at one of the
// areas. If name is empty, all fields are searched.
func (c collected) contains(needle, name string, areas ...Area) bool {
	return !slices.ContainsFunc(FoldNeedle(needle), func(word string) bool {
		for _, area := range areas {
			for n, b := range c.text[area] {
				if (name == "" || n == name) && strings.Contains(b.String(), word) {
					return false
				}
			}
		}
		return true
	})
}

// checkNeedle fails the test if a Matcher finds the needle in the mail, but c does not contain it.
func (c collected) checkNeedle(t rapid.TB, m *Message, mail, needle string) {
	if !c.whole || needle == "" {
		return
	}
	x := NewMatcher(needle)
	for _, headers := range []bool{false, true} {
		areas := []Area{InBody, InEmbedded, InPart, InHeader}
		if !headers {
			areas = areas[:2]
		}
		found, err := x.Text(m, strings.NewReader(mail), headers)
		if err != nil {
			t.Fatal(err)
		}
		if found && !c.contains(needle, "", areas...) {
			t.Fatalf("%q is not in the text; headers %v\n%.3000q", needle, headers, mail)
		}
	}
	for _, key := range envelopeFields {
		if key != "" && x.Envelope(m, key) && !c.contains(needle, strings.ToLower(key), InEnvelope) {
			t.Fatalf("%q is not in %s of %s", needle, key, m.Envelope)
		}
	}
	r := m.Root.Header()
	header := mail[r.Start:r.End]
	for name := range c.text[InHeader] {
		if x.Header([]byte(header), name) && !c.contains(needle, name, InHeader) {
			t.Fatalf("%q is not in %s of\n%.3000q", needle, name, header)
		}
	}
}

// needles returns pieces of the mail's text in many forms.
func needles(m *Message, mail string, cut func(text string) string) []string {
	list := []string{cut(mail), cut(string(m.Envelope)), cut(DecodeHeader(mail[:min(len(mail), 2000)]))}
	var walk func(p *Part)
	walk = func(p *Part) {
		list = append(list, cut(DecodeHeader(mail[p.HeaderStart:p.BodyStart])))
		if p.isText() {
			b := new(strings.Builder)
			buf := make([]byte, 1000)
			r := p.searched(strings.NewReader(mail))
			for {
				n, err := r.Read(buf)
				b.Write(buf[:n])
				if err != nil {
					break
				}
			}
			text := cut(b.String())
			list = append(list, text, norm.NFD.String(text), strings.ToUpper(text))
		}
		for _, c := range p.Children {
			walk(c)
		}
	}
	walk(&m.Root)
	for i, s := range list {
		list[i] = strings.ToValidUTF8(s, "")
	}
	return list
}

// TestSearchedText: the text of realistic, odd and random mails has all needles that a Matcher
// finds.
func TestSearchedText(t *testing.T) {
	mails := messagetest.Mails(3, 150)
	for _, o := range messagetest.Oddities() {
		if len(o.Mail) < 200_000 {
			mails = append(mails, o.Mail)
		}
	}
	if dir := os.Getenv("STARLING_CORPUS"); dir != "" {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			raw, err := os.ReadFile(path)
			mails = append(mails, string(raw))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	var s SearchedText
	rapid.Check(t, func(t *rapid.T) {
		mail := rapid.SampledFrom(mails).Draw(t, "mail")
		if rapid.IntRange(0, 2).Draw(t, "random") == 0 {
			mail = randomMail(t)
		}
		m := parse(mail, 0)
		c := collect(t, &s, m, mail)
		cut := func(text string) string {
			at := rapid.IntRange(0, len(text)).Draw(t, "at")
			return text[at:min(len(text), at+rapid.IntRange(1, 12).Draw(t, "length"))]
		}
		for _, needle := range needles(m, mail, cut) {
			c.checkNeedle(t, m, mail, needle)
		}
	})
}

// randomMail returns a mail of characters that a search easily misses: combining marks, characters
// with several forms, raw octets, encoded words, line ends and markup.
func randomMail(t *rapid.T) string {
	letters := rapid.SampledFrom([]string{"a", "B", "e\u0301", "E", "\u0301", "\u0338", "=", "ü", "Ü", "u\u0308", "\u212a", "k", "ß", "ẞ", "İ", "ı", "\u1fef", "가", "\u1100\u1161", "漢", "\xfc", "\xe4", "\x00",
		" ", "\t", "\r\n ", "\n", "\r", ":", "=?utf-8?q?=C3=BCe=CC=81?=", "=?iso-8859-1?q?=fcx?=", "=?utf-8?b?", "?=", "<", "@", ",", "\"", "<b>", "</p>", "&uuml;", "&#769;", "<a title=\"",
		";", "*=", "*0*=", "*1=", "n", "'", "%C3%BC", "%", "("})
	text := func(label string) string {
		return strings.Join(rapid.SliceOfN(letters, 0, 30).Draw(t, label), "")
	}
	filler := rapid.SampledFrom([]int{0, 0, 0, matchBlock - 20, 2 * matchBlock}).Draw(t, "filler")
	charset := rapid.SampledFrom([]string{"utf-8", "iso-8859-1", "windows-1258", "gbk", "utf-7", "x"}).Draw(t, "charset")
	subtype := rapid.SampledFrom([]string{"plain", "html"}).Draw(t, "subtype")
	return "From: " + text("from") + "\r\nSubject: " + text("subject") + "\r\n" + text("garbage") + "\r\nX-Field: " + text("field") +
		"\r\nContent-Disposition: x" + text("disposition") +
		"\r\nContent-Type: text/" + subtype + "; charset=" + charset + "\r\n\r\n" + text("start") + strings.Repeat("x", filler) + text("end")
}

func TestFoldNeedle(t *testing.T) {
	for needle, want := range map[string][]string{
		"": nil, "\r\n": nil, "Grüße": {"gru\u0308ße"}, "GRU\u0308SSE": {"gru\u0308sse"}, "one\r\nTwo\n": {"one", "two"}, " a\u00a0\tb": {"a", "b"},
	} {
		if got := FoldNeedle(needle); !slices.Equal(got, want) {
			t.Errorf("%q: %q", needle, got)
		}
	}
}

// TestFoldRune: for characters outside ASCII, foldRune returns the same as
// unicode.ToLower(unicode.ToUpper(r)), in spite of its short cuts.
func TestFoldRune(t *testing.T) {
	for r := rune(0); r <= unicode.MaxRune; r++ {
		if got, want := foldRune(r), unicode.ToLower(unicode.ToUpper(r)); got != want && r >= 0x80 {
			t.Fatalf("%U: %U, want %U", r, got, want)
		}
	}
}

func BenchmarkSearchedText(b *testing.B) {
	for _, bb := range []struct{ name, mail string }{
		{"5KB", benchMail(3500, 0)},
		{"5KB non-ASCII", strings.ReplaceAll(benchMail(3500, 0), "o", "ö")},
		{"5KB Cyrillic", strings.ReplaceAll(benchMail(2000, 0), "quick brown fox jumps over", "быстрая лиса прыгает через")},
	} {
		b.Run(bb.name, func(b *testing.B) {
			m := parse(bb.mail, 0)
			r := strings.NewReader(bb.mail)
			var s SearchedText
			n := 0
			b.SetBytes(int64(len(bb.mail)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := s.Each(m, r, func(p Piece) { n += len(p.Text) }); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
