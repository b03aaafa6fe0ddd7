package userlist

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin/addresslist"
	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/transfer/table"
)

// textMark precedes a name in CSV that a spreadsheet or Read would take for something else. It is
// the mark by which spreadsheets keep a cell as text.
const textMark = "'"

// needsMark reports whether a name would be taken for a formula, a comment, a list or a marked name.
func needsMark(name string) bool {
	name = strings.TrimLeft(name, textMark)
	return strings.IndexAny(name, "=+-@#") == 0 ||
		strings.ContainsAny(name, `|:<>"`) ||
		strings.ContainsFunc(name, func(r rune) bool { return r != ' ' && addresslist.IsSeparator(r) })
}

// mark returns a name as WriteCSV writes it.
func mark(name string) string {
	if needsMark(name) {
		return textMark + name
	}
	return name
}

// unmark reverts mark. A name such as 'tis@example.org keeps its apostrophe.
func unmark(text string) (name string, marked bool) {
	if strings.HasPrefix(text, textMark) && needsMark(text) {
		return text[len(textMark):], true
	}
	return text, false
}

// csvHeader has the headings of WriteCSV. Scripts read the columns by their position, so new columns
// must come last.
var csvHeader = []string{"name", "hash", "aliases", "quota", "quota messages", "admin", "disabled", "quota mailboxes"}

// isExport reports whether a list has the headings of WriteCSV, also those of earlier versions.
func isExport(list *table.List) bool {
	const firstColumns = 7
	header := list.Header()
	sameText := func(f table.Field, text string) bool { return f.Text == text }
	return len(header) >= firstColumns && slices.EqualFunc(header[:firstColumns], csvHeader[:firstColumns], sameText)
}

// isJSONExport reports whether a list is the output of "imapd user list --json", which has no marks.
func isJSONExport(list *table.List) bool {
	return list.Lines == nil && slices.ContainsFunc(list.Header(), func(f table.Field) bool { return f.Text == "has_password" })
}

// prefixed matches an address with its kind. Microsoft's exports join such addresses by "+".
var prefixed = lazy.Regexp(`(?i)(?:^|\+)([a-z0-9]{2,5}):`)

// splitAliases reads a cell with aliases.
func splitAliases(cell string) (list []string) {
	var typed strings.Builder // the words since the last marked one
	for word := range strings.FieldsSeq(cell) {
		name, marked := unmark(word)
		if !marked {
			typed.WriteString(word + " ")
			continue
		}
		list = append(list, splitTyped(typed.String())...)
		list = append(list, name)
		typed.Reset()
	}
	return append(list, splitTyped(typed.String())...)
}

// splitTyped reads aliases from people or from other programs. Of addresses with a kind, such as
// smtp:a@example.org and SIP:a@example.org, it returns those for mail. mailto: is no such kind.
func splitTyped(text string) (list []string) {
	text = prefixed().ReplaceAllString(text, " $1:")
	for _, alias := range addresslist.Split(strings.ReplaceAll(text, "|", " ")) {
		kind, address, hasKind := strings.Cut(alias, ":")
		switch {
		case !hasKind || strings.EqualFold(kind, "mailto"):
			list = append(list, alias)
		case strings.EqualFold(kind, "smtp"):
			list = append(list, address)
		}
	}
	return list
}

// name reads a cell with the name of a user.
func (l *reading) name(text string) string {
	if l.verbatim {
		return text
	}
	name, marked := unmark(text)
	if marked {
		return name
	}
	return strings.TrimRightFunc(name, addresslist.IsSeparator)
}
