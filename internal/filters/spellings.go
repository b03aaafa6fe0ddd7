package filters

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// Spellings returns the names that fileinto tries among the user's own mailboxes, the written one first. Scripts from
// other servers have IMAP's UTF-7, dots between levels, or the prefix "INBOX.". An import of the mail removes all these.
func Spellings(written string) []string {
	names := []string{mailbox.CanonicalName(written)}
	add := func(name string) {
		name = mailbox.CanonicalName(name)
		if !slices.Contains(names, name) && mailbox.CheckName(name) == nil {
			names = append(names, name)
		}
	}
	name, isUTF7 := imapwire.DecodeUTF7(written)
	if !isUTF7 {
		name = written
	}
	add(name)
	if !strings.Contains(name, mailbox.Delimiter) { // otherwise its dots separate no levels
		name = strings.ReplaceAll(name, ".", mailbox.Delimiter)
		add(name)
	}
	add(strings.TrimPrefix(mailbox.CanonicalName(name), mailbox.Inbox+mailbox.Delimiter))
	return names
}

// NameToCreate returns the spelling that "fileinto :create" gives a new mailbox: the first other one whose parent is
// among the existing names or above one, or else the written one.
func NameToCreate(written string, existing []string) string {
	hasChildren := func(parent string) bool {
		return slices.ContainsFunc(existing, func(name string) bool { return strings.HasPrefix(name, parent+mailbox.Delimiter) })
	}
	spellings := Spellings(written)
	for _, name := range spellings[1:] {
		parent, _, hasParent := strings.CutLast(name, mailbox.Delimiter)
		switch {
		case parent == mailbox.Inbox && !hasChildren(parent): // the import has removed the prefix
		case hasParent && (slices.Contains(existing, parent) || hasChildren(parent)):
			return name
		case !hasParent && !strings.Contains(spellings[0], mailbox.Delimiter):
			return name
		}
	}
	return spellings[0]
}
