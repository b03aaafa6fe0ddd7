package config

import "strings"

// unknownKey describes a key that its table does not have. In a large table, a likely correction
// replaces the list of keys, in which it would get lost.
func unknownKey(name string, allowed []string) string {
	const longList = 20
	text := "unknown key; allowed here: " + strings.Join(allowed, ", ")
	if len(allowed) < longList {
		return text
	}
	for _, key := range allowed {
		if differsByTypo(strings.ToLower(name), key) {
			return "unknown key; did you mean " + key + "?"
		}
	}
	return text
}

// differsByTypo reports whether two words have the same beginning and end, and at most two letters between.
func differsByTypo(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return len(a) <= 2 && len(b) <= 2
}
