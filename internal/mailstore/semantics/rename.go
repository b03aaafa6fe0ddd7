package semantics

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Rename returns the events of a RENAME (RFC 9051 §6.3.6), given all mailboxes of the account
// sorted by name. The events rename the mailbox with the old name, and all mailboxes below this
// name. Mailboxes at higher levels come first, so each mailbox gives up its old name before another
// one gets this name. The old name need not belong to a mailbox, because LIST also shows names that
// only have mailboxes below them.
func Rename(op string, all []mailstore.Info, from, to string) (events []mailbox.Event, err error) {
	taken := make(map[string]bool, len(all))
	for _, b := range all {
		taken[b.Name] = true
		if b.Name == from || strings.HasPrefix(b.Name, from+mailbox.Delimiter) {
			events = append(events, mailbox.Event{
				Kind:    mailbox.EventRenamed,
				Account: b.Account,
				Mailbox: b.ID,
				Name:    to + strings.TrimPrefix(b.Name, from),
				OldName: b.Name,
			})
		}
	}
	exists := &mailbox.Error{Kind: mailbox.AlreadyExists, Op: op, Text: "a mailbox of that name exists"}
	switch {
	case len(events) == 0:
		return nil, &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Text: "no such mailbox"}
	case strings.HasPrefix(to, from+mailbox.Delimiter):
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "a mailbox cannot move below itself"}
	case to == mailbox.Inbox, taken[to]: // even if from is no mailbox itself, so that no mailbox would get this name
		return nil, exists
	}
	level := func(e mailbox.Event) int { return strings.Count(e.OldName, mailbox.Delimiter) }
	slices.SortStableFunc(events, func(a, b mailbox.Event) int { return level(a) - level(b) })
	for _, e := range events {
		if err := mailbox.CheckName(e.Name); err != nil {
			return nil, err
		}
		if taken[e.Name] {
			return nil, exists
		}
		delete(taken, e.OldName)
		taken[e.Name] = true
	}
	return events, nil
}

// RenameInbox computes the effect of a RENAME of INBOX, which moves all its messages, with their
// UIDs, to a new mailbox (RFC 9051 §6.3.6). The result added is the Change of the new mailbox, and
// gone is the Change of INBOX.
func (m Mailbox) RenameInbox(to Mailbox, list []Message) (added, gone *mailbox.Change) {
	added, gone = to.Next(), m.Next()
	added.Added = UIDs(list)
	gone.Expunged = added.Added
	var flags Flagging
	for _, m := range list {
		flags.Add(m.UID, m.Flags)
	}
	added.Flags = flags.Changes()
	added.Counts, gone.Counts = m.Counts, mailbox.Counts{UIDNext: m.Counts.UIDNext}
	return added, gone
}
