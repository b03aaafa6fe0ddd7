package display

import (
	"strings"
	"unicode"
)

// ShellWord returns a name as one argument of a command that somebody may paste into a shell.
func ShellWord(name string) string {
	if name != "" && !strings.ContainsFunc(name, needsQuotes) {
		return name
	}
	return "'" + strings.ReplaceAll(Printable(name), "'", `'\''`) + "'"
}

func needsQuotes(r rune) bool {
	return !unicode.In(r, unicode.Letter, unicode.Mark, unicode.Digit) && !strings.ContainsRune("@%+:,./_-", r)
}

// IsInert reports whether a shell evaluates no part of a name that is not quoted.
func IsInert(name string) bool {
	return !strings.ContainsAny(name, "$`;&|<>(){}!*?\\\"") && Printable(name) == name
}
