package imapclient

import (
	"strings"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// An interned is a cache of recent strings, so that reading them again allocates nothing.
type interned struct {
	last *[16]string // nil before the first use, and in a parked connection
}

// upper returns b in upper case.
func (w *interned) upper(b []byte) string {
	upperCase(b)
	return w.string(b)
}

// upperCase turns the ASCII letters of b into upper case.
func upperCase(b []byte) {
	for i, c := range b {
		if c >= 'a' && c <= 'z' {
			b[i] = c - 'a' + 'A'
		}
	}
}

// string returns b as a string, from the cache if possible.
func (w *interned) string(b []byte) string {
	if len(b) > 256 {
		return string(b)
	}
	if w.last == nil {
		w.last = new([16]string)
	}
	for i := range w.last {
		if w.last[i] == string(b) {
			s := w.last[i]
			copy(w.last[1:i+1], w.last[:i])
			w.last[0] = s
			return s
		}
	}
	s := string(b)
	copy(w.last[1:], w.last[:])
	w.last[0] = s
	return s
}

// validName reports whether a mailbox name can be displayed and sent back (RFC 9051 §5.1).
func validName(s string) bool {
	return s != "" && utf8.ValidString(s) && strings.IndexFunc(s, func(r rune) bool {
		return r < 0x20 || r >= 0x7f && r < 0xa0 || r == '\u2028' || r == '\u2029'
	}) < 0
}

// maxKeywords limits the number of cached sets of keywords.
const maxKeywords = 64

// A keywordSets is a cache of keywords in the form of mailbox.Flags. Its keys are the keywords as
// the server wrote them. Messages with the same keywords share one string.
type keywordSets map[string]string

// canonical returns the canonical form of the keywords in b, each of which ends with a space. isNew
// is set if the result takes new memory.
func (s *keywordSets) canonical(b []byte) (k string, isNew bool) {
	if k, ok := (*s)[string(b)]; ok {
		return k, false
	}
	var list []imap.Flag
	for word := range strings.FieldsSeq(string(b)) {
		list = append(list, imap.Flag(word))
	}
	k = mailbox.NewFlags(list...).Keywords
	if len(b) > 1024 {
		return k, true
	}
	if *s == nil || len(*s) >= maxKeywords {
		*s = keywordSets{}
	}
	(*s)[string(b)] = k
	return k, true
}
