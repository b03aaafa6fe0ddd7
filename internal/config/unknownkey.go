package config

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/typo"
)

// unknownKey describes a key that its table does not have. In a large table, a likely correction
// replaces the list of keys, in which it would get lost.
func unknownKey(name string, allowed []string) string {
	const longList = 20
	text := "unknown key; allowed here: " + strings.Join(allowed, ", ")
	if len(allowed) < longList {
		return text
	}
	for _, key := range allowed {
		if isMisspelling(strings.ToLower(name), key) {
			return "unknown key; did you mean " + key + "?"
		}
	}
	return text
}

// isMisspelling reports whether name probably means key. A short name with other letters is another word, as
// "port" is beside "pop3". So it may only have swapped letters, or an ending too few or too many.
func isMisspelling(name, key string) bool {
	const shortName = 4
	if !typo.Resembles(name, key) {
		return false
	}
	if len(name) > shortName {
		return true
	}
	sameLetters := slices.Equal(slices.Sorted(slices.Values([]byte(name))), slices.Sorted(slices.Values([]byte(key))))
	return sameLetters || strings.HasPrefix(key, name) || strings.HasPrefix(name, key)
}
