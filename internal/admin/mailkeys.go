package admin

import (
	"bufio"
	"errors"
	"strings"

	"github.com/starling-mail/starling/internal/format/imapwire"
)

// EmptyTextRefusal explains why work that changes mail is refused if HasEmptyText.
const EmptyTextRefusal = "a search text is empty, and would match nearly every message; write ALL if you mean that"

// HasEmptyText reports whether search keys have an empty or blank text, as after an unset variable of a
// script. It returns false for invalid keys, which the search itself refuses.
func HasEmptyText(keys string) bool {
	d := imapwire.Decoder{Limits: imapwire.DefaultLimits(), UTF8: true, Continue: func() error { return errors.ErrUnsupported }}
	d.Reset(bufio.NewReader(strings.NewReader("a SEARCH " + strings.TrimSpace(keys) + "\r\n")))
	if _, err := d.Command(); err != nil {
		return false
	}
	search, err := d.Search()
	return err == nil && !imapwire.EveryKey(search.Key, func(key imapwire.SearchKey) bool {
		text, isText := key.(imapwire.SearchText)
		return !isText || strings.TrimSpace(text.Text) != ""
	})
}
