package admin

import (
	"bufio"
	"errors"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/format/imapwire"
)

// EmptyKeyRefusal explains why work that changes mail is refused if HasEmptyKey.
const EmptyKeyRefusal = "a search text is empty or a number is 0, which can match every message; leave this key out, or write ALL"

// HasEmptyKey reports whether search keys have a blank text or a zero that can match every message,
// as after an unset variable of a script. It returns false for invalid keys, which the search itself
// refuses.
func HasEmptyKey(keys string) bool {
	d := imapwire.Decoder{Limits: imapwire.DefaultLimits(), UTF8: true, Continue: func() error { return errors.ErrUnsupported }}
	d.Reset(bufio.NewReader(strings.NewReader("a SEARCH " + strings.TrimSpace(keys) + "\r\n")))
	if _, err := d.Command(); err != nil {
		return false
	}
	search, err := d.Search()
	return err == nil && isEmptyKey(search.Key, false)
}

// isEmptyKey is HasEmptyKey for a parsed key. negated is set below an odd number of NOTs.
func isEmptyKey(key imapwire.SearchKey, negated bool) bool {
	isEmptyPart := func(part imapwire.SearchKey) bool { return isEmptyKey(part, negated) }
	switch key := key.(type) {
	case imapwire.SearchAnd:
		return slices.ContainsFunc(key, isEmptyPart)
	case imapwire.SearchOr:
		return slices.ContainsFunc(key, isEmptyPart)
	case imapwire.SearchNot:
		return isEmptyKey(key.Key, !negated)
	case imapwire.SearchText:
		lacksField := key.In == imapwire.InHeader && strings.TrimSpace(key.Field) == ""
		return lacksField || strings.TrimSpace(key.Text) == ""
	case imapwire.SearchFlag:
		return strings.TrimSpace(string(key)) == ""
	case imapwire.SearchAge:
		return key.Seconds == 0 // RFC 5032 §3 allows no 0
	case imapwire.SearchSize:
		return key.Size == 0 && key.Larger != negated // NOT LARGER 0 finds empty messages
	case imapwire.SearchModSeq:
		return key.ModSeq == 0 && !negated
	}
	return false
}
