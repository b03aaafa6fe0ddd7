package source

import (
	"encoding/base64"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// isEcho reports whether the Auth-Pass of an answer only repeats the client's password. Services
// decode and encode it in various ways, without having verified it.
func isEcho(authPass, password string) bool {
	sent := append(decodings(password), decodings(escapeHeader(password))...)
	for _, decoded := range decodings(authPass) {
		for _, returned := range decodings(decoded) { // such as base64 that is percent-encoded
			matches := slices.ContainsFunc(sent, func(s string) bool { return sameInHeader(s, returned) })
			if matches {
				return true
			}
		}
	}
	return false
}

// sameInHeader compares two values without regard to the white space that HTTP trims or replaces.
func sameInHeader(a, b string) bool { return slices.Equal(strings.Fields(a), strings.Fields(b)) }

// decodings returns s, and the results of its percent, plus and base64 decoding.
func decodings(s string) []string {
	withSpaces := strings.ReplaceAll(s, "+", " ")
	list := []string{s, withSpaces, percentDecode(s), percentDecode(withSpaces)}
	for _, encoding := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
		decoded, err := encoding.DecodeString(strings.TrimRight(s, "="))
		if err == nil {
			list = append(list, string(decoded))
		}
	}
	return list
}

var percentEscape = lazy.Regexp(`%[[:xdigit:]]{2}`)

// percentDecode leaves invalid escapes as they are, as PHP and Python do.
func percentDecode(s string) string {
	return percentEscape().ReplaceAllStringFunc(s, func(escape string) string {
		octet, _ := hex.DecodeString(escape[1:]) // the pattern admits only hexadecimal digits
		return string(octet)
	})
}
