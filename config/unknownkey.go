package config

import (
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
		if typo.Resembles(strings.ToLower(name), key) {
			return "unknown key; did you mean " + key + "?"
		}
	}
	return text
}
