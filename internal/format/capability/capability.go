// Package capability decides which IMAP capabilities are hidden from clients (imap.hide_capabilities).
package capability

import (
	"errors"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// requirements has the capabilities that a client may use if it sees the key. A name without "="
// stands for its variants too.
var requirements = map[string][]string{
	"CONTEXT=SEARCH":     {"ESEARCH"},
	"CONTEXT=SORT":       {"ESORT"},
	"CONVERT":            {"BINARY"},
	"CREATE-SPECIAL-USE": {"SPECIAL-USE"},
	"ESORT":              {"SORT", "ESEARCH"},
	"LIST-METADATA":      {"LIST-EXTENDED", "METADATA"},
	"LIST-MYRIGHTS":      {"LIST-EXTENDED", "ACL"},
	"LIST-STATUS":        {"LIST-EXTENDED"},
	"MULTISEARCH":        {"ESEARCH"},
	"PARTIAL":            {"ESEARCH"},
	"QRESYNC":            {"CONDSTORE", "ENABLE"},
	"QUOTASET":           {"QUOTA"},
	"RIGHTS":             {"ACL"},
	"SEARCHRES":          {"ESEARCH"},
	"UIDONLY":            {"ENABLE"},
	"URL-PARTIAL":        {"CATENATE"},
	"URLAUTH=BINARY":     {"BINARY"},
	"UTF8":               {"ENABLE"},
	"UTF8=ONLY":          {"UTF8=ACCEPT"},
	"IMAP4REV2": { // includes these extensions, or parts of them
		"BINARY", "CHILDREN", "ENABLE", "ESEARCH", "IDLE", "LIST-EXTENDED", "LIST-STATUS", "LITERAL+", "LITERAL-",
		"MOVE", "NAMESPACE", "SASL-IR", "SEARCHRES", "SPECIAL-USE", "STATUS=SIZE", "UIDPLUS", "UNSELECT",
	},
}

var validName = lazy.Regexp(`^[A-Za-z0-9][\w.+/-]*(=[\w.+/=-]+)?$`)

// CheckHideable returns the reason why name cannot be hidden, or nil. It accepts unknown names, because
// backends have capabilities of their own.
func CheckHideable(name string) error {
	switch strings.ToUpper(name) {
	case "STARTTLS", "LOGINDISABLED":
		return errors.New("cannot be hidden: clients would send their passwords without TLS")
	case "IMAP4REV1":
		return errors.New("cannot be hidden: clients would not recognize an IMAP server")
	}
	if !validName().MatchString(name) {
		return errors.New(`is not a capability; allowed: one name per item, such as "CONDSTORE" or "AUTH=LOGIN"`)
	}
	return nil
}

// A Filter hides some capabilities, their variants, and the capabilities that depend on them. It never
// changes. A nil Filter hides nothing.
type Filter struct {
	names map[string]bool // in upper case
}

// NewFilter returns a Filter for the names that pass CheckHideable.
func NewFilter(names []string) *Filter {
	if len(names) == 0 {
		return nil
	}
	f := &Filter{names: map[string]bool{}}
	for _, name := range names {
		if CheckHideable(name) == nil {
			f.names[strings.ToUpper(name)] = true
		}
	}
	return f
}

// Hides reports whether clients must not see a capability.
func (f *Filter) Hides(name string) bool {
	if f == nil {
		return false
	}
	name = strings.ToUpper(name)
	if f.names[name] || slices.ContainsFunc(requirements[name], f.Hides) {
		return true
	}
	family, _, isVariant := strings.Cut(name, "=")
	return isVariant && f.Hides(family)
}
