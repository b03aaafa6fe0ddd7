package refusal

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"regexp"
	"strings"
	"unicode/utf16"
)

// Arguments are the text of a command as the server has got it, without credentials, messages and the ends of
// its own lines. A refusal may repeat them, also in decoded form.
type Arguments string

// Have reports whether a server could have taken words from the arguments.
func (a Arguments) Have(words string) bool { return a.count(words) > 0 }

// count compares only letters, because servers change case, quotes, separators and white space.
func (a Arguments) count(words string) (most int) {
	for _, form := range a.forms() {
		most = max(most, strings.Count(lettersOf(form), lettersOf(words)))
	}
	return most
}

// LineBreakBytes are the bytes that are a line break, or begin an escape that may be one.
const LineBreakBytes = "\r\n&%"

// HaveLineBreak reports whether a response that repeats the arguments may have several lines.
func (a Arguments) HaveLineBreak() bool {
	if !strings.ContainsAny(string(a), LineBreakBytes) {
		return false
	}
	for _, form := range a.forms() {
		if strings.ContainsAny(form, "\r\n") {
			return true
		}
	}
	return false
}

// forms returns the arguments after each step of decoding: of quoted strings, of URLs (RFC 5092 §7), and of
// mailbox names (RFC 3501 §5.1.3). The decoders accept invalid input, as some servers do.
func (a Arguments) forms() [3]string {
	unquoted := strings.ReplaceAll(string(a), `\`, "")
	unescaped := percentEscape.ReplaceAllStringFunc(unquoted, decodePercent)
	return [...]string{unquoted, unescaped, utf7Escape.ReplaceAllStringFunc(unescaped, decodeUTF7)}
}

var (
	percentEscape  = regexp.MustCompile(`%[[:xdigit:]]{2}`)
	utf7Escape     = regexp.MustCompile(`&[[:alnum:]+,]+-?`)
	modifiedBase64 = base64.NewEncoding("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+,").WithPadding(base64.NoPadding)
)

func decodePercent(escape string) string {
	octet, _ := hex.DecodeString(escape[1:]) // the pattern admits only digits
	return string(octet)
}

func decodeUTF7(escape string) string {
	octets, _ := modifiedBase64.DecodeString(strings.Trim(escape, "&-")) // the valid part is returned anyway
	var units []uint16
	for i := 0; i+1 < len(octets); i += 2 {
		units = append(units, binary.BigEndian.Uint16(octets[i:]))
	}
	return string(utf16.Decode(units))
}

// lettersOf returns the ASCII letters of a text, in lower case.
func lettersOf(text string) string {
	return strings.Map(func(r rune) rune {
		if r < 'a' || r > 'z' {
			return -1
		}
		return r
	}, strings.ToLower(text))
}
