package message

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/format/message/messagetest"
)

func weigh(p Piece) Weight {
	switch {
	case p.Area == InBody:
		return Weight{Relevance: 60}
	case string(p.Name) == "subject":
		return Weight{Relevance: 100}
	}
	return Weight{Relevance: 20, Exact: true}
}

func relevance(t rapid.TB, needle, mail string) int {
	score, err := NewFuzzyMatcher(needle).Match(parse(mail, 0), strings.NewReader(mail), []Area{InHeader, InPart, InEmbedded, InBody}, weigh)
	if err != nil {
		t.Fatal(err)
	}
	return score
}

func TestFuzzyMatcher(t *testing.T) {
	mail := func(text string) string { return "Content-Type: text/plain; charset=utf-8\r\n\r\n" + text + "\r\n" }
	for _, tt := range []struct {
		needle, text string
		want         bool
	}{
		{"helo", "Hello", true},
		{"hello", "helo", true},
		{"hello", "hlelo", true},
		{"hello", "yellow", false},
		{"test", "text", false},
		{"jorg", "org", false},
		{"invoice", "Your invoices", true},
		{"invoices", "one invoice", true},
		{"invioce", "one invoice", true},
		{"meeting", "they met", false},
		{"walking", "he walked home", true},
		{"mesages", "a message", true},
		{"accomodation", "accommodation", true},
		{"acomodation", "accommodation", true},
		{"resume", "my résumé", true},
		{"résumé", "RESUME", true},
		{"muller", "Herr Müller", true},
		{"mueller", "Herr Müller", true},
		{"strasse", "Hauptstraße 5", true},
		{"елка", "Ёлка", true},
		{"会議", "明日の会議について", true},
		{"2026", "in 2025", false},
		{"cat", "car", false},
		{"hello world", "world, hello", true},
		{"hello world", "hello", false},
		{"", "x", false},
		{"...", "x ... y", false},
	} {
		if got := relevance(t, tt.needle, mail(tt.text)); got > 0 != tt.want {
			t.Errorf("%q in %q: %d", tt.needle, tt.text, got)
		}
	}
	html := "Content-Type: text/html\r\n\r\n1 < 2 <p class=\"wide\">one<b>bold</b>word" + strings.Repeat(" <i title='x'>", matchBlock/14) + "</p> last"
	for needle, want := range map[string]bool{"wide": false, "title": false, "bold": true, "last": true, "2": true} {
		if got := relevance(t, needle, html); got > 0 != want {
			t.Errorf("%q in HTML: %d", needle, got)
		}
	}
}

// TestRelevance: these mails have descending relevance, as a user expects.
func TestRelevance(t *testing.T) {
	last := 101
	for _, mail := range []string{
		"Subject: the quarterly report\r\n\r\nx",
		"Subject: quarterly reports\r\n\r\nx",
		"Subject: x\r\n\r\nquarterly report, quarterly report, quarterly report",
		"Subject: x\r\n\r\nquarterly report",
		"Subject: x\r\n\r\na report about the quarterly",
		"Subject: x\r\n\r\na repotr that is quaterly",
		"Subject: x\r\nX-Tag: quarterly-report\r\n\r\nx",
		"Subject: x\r\n\r\nquarterly",
	} {
		score := relevance(t, "quarterly report", mail)
		if score >= last {
			t.Errorf("%q has %d, the one before %d", mail, score, last)
		}
		last = score
	}
	if last != 0 {
		t.Error("one word is missing, but the mail matches")
	}
}

// TestFuzzyPieces: the text of each matching mail has a piece of each word, so an index finds it.
func TestFuzzyPieces(t *testing.T) {
	mails := messagetest.Mails(7, 60)
	var s SearchedText
	found := 0
	rapid.Check(t, func(t *rapid.T) {
		mail := rapid.SampledFrom(mails).Draw(t, "mail")
		var word []byte
		for text := foldText(nil, DecodeHeader(mail[rapid.IntRange(0, len(mail)-1).Draw(t, "at"):])); len(word) < 3; {
			if word, text = nextWord(text); len(word) == 0 {
				t.Skip()
			}
		}
		typed := []rune(string(word))
		for range rapid.IntRange(0, 2).Draw(t, "errors") {
			i := rapid.IntRange(0, len(typed)-1).Draw(t, "error")
			switch rapid.IntRange(0, 3).Draw(t, "kind") {
			case 0:
				typed[i] = 'q'
			case 1:
				typed = slices.Insert(typed, i, 'é')
			case 2:
				typed = slices.Delete(typed, i, min(i+1, len(typed)))
			default:
				typed[i], typed[i/2] = typed[i/2], typed[i]
			}
			if len(typed) == 0 {
				t.Skip()
			}
		}
		if relevance(t, string(typed), mail) == 0 {
			return
		}
		found++
		c := collect(t, &s, parse(mail, 0), mail)
		for _, pieces := range NewFuzzyMatcher(string(typed)).Pieces() {
			if !slices.ContainsFunc(pieces, func(piece string) bool { return c.contains(piece, "", InHeader, InPart, InEmbedded, InBody) }) {
				t.Fatalf("%q: no piece of %q in\n%.3000q", string(typed), pieces, mail)
			}
		}
	})
	if found == 0 {
		t.Error("no mail was found")
	}
}

// BenchmarkFuzzyMatcher searches a mail for a word that it does not contain.
func BenchmarkFuzzyMatcher(b *testing.B) {
	mail := benchMail(3500, 0)
	m, r := parse(mail, 0), strings.NewReader(mail)
	x := NewFuzzyMatcher("quetzalcoatlus")
	b.SetBytes(int64(len(mail)))
	for b.Loop() {
		if score, err := x.Match(m, r, []Area{InHeader, InPart, InEmbedded, InBody}, weigh); score > 0 || err != nil {
			b.Fatal(score, err)
		}
	}
}
