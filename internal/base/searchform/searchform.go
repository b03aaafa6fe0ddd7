// Package searchform compares texts as people type them into a search box: without regard to case, accents and
// apostrophes.
package searchform

import (
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// Plain has the usual characters of names. Of returns a text of only these characters unchanged.
const Plain = "abcdefghijklmnopqrstuvwxyz0123456789.@-_+"

// plainLetters replaces the letters that Unicode does not decompose. It removes apostrophes, of which
// keyboards have several kinds.
var plainLetters = strings.NewReplacer(
	"ł", "l", "ø", "o", "đ", "d", "ı", "i", "ß", "ss", "æ", "ae", "œ", "oe",
	"'", "", "’", "", "‘", "", "ʼ", "", "´", "", "`", "",
)

// Of returns the form in which a text is searched and sorted.
func Of(text string) string {
	if strings.TrimLeft(text, Plain) == "" {
		return text
	}
	text = strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Mn, r) {
			return -1
		}
		return unicode.ToLower(r)
	}, norm.NFD.String(text))
	return plainLetters.Replace(text)
}

// HasAll reports whether the form of a text contains all words, which are results of Of.
func HasAll(text string, words []string) bool {
	form := Of(text)
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(form, word) })
}
