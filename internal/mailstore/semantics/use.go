package semantics

import (
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// specialUses lists the special uses that CREATE can assign (RFC 6154, RFC 8457). \All and \Flagged
// are left out: they belong to virtual mailboxes, which no store has.
var specialUses = [...]imap.MailboxAttr{imap.MailboxAttrArchive, imap.MailboxAttrDrafts, imap.MailboxAttrImportant,
	imap.MailboxAttrJunk, imap.MailboxAttrSent, imap.MailboxAttrTrash}

// CheckUse returns the special uses in their usual spelling, without duplicates. The error is of
// kind Cannot if a special use is unknown or is in the list taken.
func CheckUse(op string, use, taken []imap.MailboxAttr) (list []imap.MailboxAttr, err error) {
	for _, u := range use {
		i := slices.IndexFunc(specialUses[:], func(s imap.MailboxAttr) bool { return strings.EqualFold(string(s), string(u)) })
		if i < 0 {
			return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "no such special use"}
		}
		if slices.Contains(taken, specialUses[i]) {
			return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "another mailbox has that special use"}
		}
		if !slices.Contains(list, specialUses[i]) {
			list = append(list, specialUses[i])
		}
	}
	return list, nil
}

// FormatUse formats special uses for ParseUse.
func FormatUse(use []imap.MailboxAttr) string {
	words := make([]string, len(use))
	for i, u := range use {
		words[i] = string(u)
	}
	return strings.Join(words, " ")
}

// ParseUse parses special uses separated by spaces.
func ParseUse(s string) (use []imap.MailboxAttr) {
	for attr := range strings.FieldsSeq(s) {
		use = append(use, imap.MailboxAttr(attr))
	}
	return use
}

// DefaultUse returns the special uses that a mailbox gets by its name: those of the default mailbox
// with this name, as far as they are not taken.
func DefaultUse(defaults []mailstore.NewMailbox, name string, taken []imap.MailboxAttr) (use []imap.MailboxAttr) {
	i := slices.IndexFunc(defaults, func(b mailstore.NewMailbox) bool { return b.Name == name })
	if i < 0 {
		return nil
	}
	for _, u := range defaults[i].SpecialUse {
		if free, err := CheckUse("", []imap.MailboxAttr{u}, taken); err == nil {
			use = append(use, free...)
		}
	}
	return use
}
