// Package addresslist reads user names and mail addresses as people type or paste them.
package addresslist

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// IsSeparator reports whether r stands between two names: white space, a comma or a semicolon, also
// in their East Asian forms.
func IsSeparator(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(",;，；、", r) }

var (
	bracketed = lazy.Regexp(`(?:"[^"]*"\s*)?<\s*([^<>]*?)\s*>`) // with a quoted display name
	quoted    = lazy.Regexp(`^"([^"]+)"$`)
)

// Split returns the names in a text, without checking them. Before an address in angle brackets, as in
// "Lee, Bob <bob@example.org>", the words without an @ are its display name, and are left out. A display name
// begins no earlier than after the previous address, semicolon or line.
func Split(text string) (names []string) {
	end := 0
	for _, m := range bracketed().FindAllStringSubmatchIndex(text, -1) {
		before := text[end:m[0]]
		if hasQuotedName := text[m[0]] == '"'; !hasQuotedName {
			before = withoutDisplayName(before)
		}
		names = appendWords(names, before)
		if address := text[m[2]:m[3]]; address != "" {
			names = append(names, address)
		}
		end = m[1]
	}
	return appendWords(names, text[end:])
}

func appendWords(names []string, text string) []string {
	for word := range strings.FieldsFuncSeq(text, IsSeparator) {
		names = append(names, quoted().ReplaceAllString(word, "$1"))
	}
	return names
}

// withoutDisplayName removes the words at the end of a text that can be a display name.
func withoutDisplayName(text string) string {
	last := strings.LastIndexAny(text, "@;；\r\n")
	if last < 0 {
		return ""
	}
	if length := strings.IndexFunc(text[last:], IsSeparator); length >= 0 {
		return text[:last+length]
	}
	return text
}

// specials are the characters that an address can have only in quotes (RFC 5322 §3.2.3). People do
// not write such addresses, and many mail servers refuse them. The backslash is missing, because login
// names such as CORP\ann have it.
const specials = `()<>[]:;@,"`

var (
	domainName     = lazy.Regexp(`^[\w\x{80}-\x{10FFFF}-]+(\.[\w\x{80}-\x{10FFFF}-]+)*$`)
	addressLiteral = lazy.Regexp(`^\[(ipv6:)?[0-9a-f.:]+\]$`) // RFC 5321 §4.1.3
)

// Check returns an error if no mail can be sent to a normalised name. The name need not have a domain.
func Check(name string) error {
	local, domain, hasDomain := strings.CutLast(name, "@")
	if hasDomain {
		if !domainName().MatchString(domain) && !addressLiteral().MatchString(domain) {
			return fmt.Errorf("%s cannot receive mail: %q is not a valid domain", name, domain)
		}
	}
	if i := strings.IndexAny(local, specials); i >= 0 {
		return fmt.Errorf("%s cannot receive mail: an address cannot contain '%c' there; write it as name@example.org", name, local[i])
	}
	return nil
}
