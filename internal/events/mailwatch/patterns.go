package mailwatch

import (
	"fmt"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// canonical returns each name once, in its canonical form. INBOX comes first, so that its mail is
// reported first.
func canonical(names []string) []string {
	list := make([]string, len(names))
	for i, name := range names {
		list[i] = mailbox.CanonicalName(name)
	}
	slices.Sort(list)
	list = slices.Compact(list)
	inbox := slices.Index(list, mailbox.Inbox)
	if inbox > 0 {
		list = slices.Insert(slices.Delete(list, inbox, inbox+1), 0, mailbox.Inbox)
	}
	return list
}

// isPattern reports whether a name has a wildcard of LIST (RFC 9051 §6.3.9).
func isPattern(name string) bool { return strings.ContainsAny(name, "*%") }

// selects reports whether a mailbox is among the names, or matches one of them.
func selects(names []string, name string) bool {
	return slices.ContainsFunc(names, func(pattern string) bool { return matches(pattern, name) })
}

// matches reports whether a name matches a pattern, in which "*" stands for any text and "%" for any
// text within one level. It takes len(pattern) * len(name) steps at most.
func matches(pattern, name string) bool {
	if !isPattern(pattern) {
		return pattern == name
	}
	// matched[i] says whether the pattern so far matches name[:i].
	matched := make([]bool, len(name)+1)
	matched[0] = true
	for _, c := range []byte(pattern) {
		if c == '*' || c == '%' {
			for i := range len(name) {
				inLevel := name[i] != mailbox.Delimiter[0]
				matched[i+1] = matched[i+1] || matched[i] && (c == '*' || inLevel)
			}
			continue
		}
		for i := len(name) - 1; i >= 0; i-- {
			matched[i+1] = matched[i] && name[i] == c
		}
		matched[0] = false
	}
	return matched[len(name)]
}

// expand returns the names of the listed mailboxes that a pattern stands for. Names may contain
// wildcards too, so a mailbox with exactly this name is the only match.
func expand(pattern string, listed []mailstore.Info) []string {
	var names []string
	for _, box := range listed {
		if box.Name == pattern {
			return []string{pattern}
		}
		if matches(pattern, box.Name) && !slices.ContainsFunc(box.SpecialUse, isVirtual) {
			names = append(names, box.Name)
		}
	}
	return names
}

// isVirtual reports whether a mailbox with this use only shows the messages of other mailboxes, as
// Gmail's "All Mail" does.
func isVirtual(use imap.MailboxAttr) bool {
	return use == imap.MailboxAttrAll || use == imap.MailboxAttrFlagged || use == imap.MailboxAttrImportant
}

// An unmatchedPattern matches no mailbox. suggestion is a similar one that does, or empty.
type unmatchedPattern struct{ text, suggestion string }

func (u unmatchedPattern) String() string {
	if u.suggestion == "" {
		return fmt.Sprintf("no mailbox matches %q yet", u.text)
	}
	return fmt.Sprintf("no mailbox matches %q yet; did you mean %q?", u.text, u.suggestion)
}

// suggest corrects the two usual mistakes in a pattern: the server's delimiter in place of "/", and
// a missing "INBOX/" on servers that keep all mailboxes below it.
func suggest(pattern string, listed []mailstore.Info) string {
	const belowInbox = mailbox.Inbox + mailbox.Delimiter
	slashes := strings.ReplaceAll(pattern, ".", mailbox.Delimiter)
	for _, candidate := range []string{belowInbox + pattern, slashes, belowInbox + slashes} {
		if len(expand(candidate, listed)) > 0 {
			return candidate
		}
	}
	return ""
}
