// Package display formats text that commands print for an administrator.
package display

import (
	"fmt"
	"io"
	"strings"
	"text/template"
	"unicode"

	"github.com/dustin/go-humanize/english"
)

// Fill writes a template with its values. The templates are part of the program. Their function
// shell is ShellWord.
func Fill(w io.Writer, text string, values any) error {
	return template.Must(template.New("").Funcs(template.FuncMap{"shell": ShellWord}).Parse(text)).Execute(w, values)
}

// Count returns a number with its noun, such as "1 node", "2 nodes" or "2 mailboxes".
func Count[N int | int64 | uint64](n N, noun string) string {
	return fmt.Sprintf("%d %s", n, Noun(n, noun))
}

// Noun returns a noun in the singular or the plural.
func Noun[N int | int64 | uint64](n N, noun string) string {
	return english.PluralWord(int(n), noun, "")
}

// Printable replaces control characters, also those that change the direction of text or break a line.
// The text may come from a server or a user, and a terminal would obey them.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if isControl(r) {
			return '?'
		}
		return r
	}, s)
}

func isControl(r rune) bool {
	if ' ' <= r && r <= '~' { // most text needs no tables
		return false
	}
	return unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// Enumerate returns a text such as "n1, n2 and n3".
func Enumerate(names []string) string { return english.WordSeries(names, "and") }
