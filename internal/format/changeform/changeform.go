// Package changeform names the forms of a mailbox.Change that are no transaction. The proxy makes them, and the
// comment of mailbox.Change has their table.
//
// Frames do not name the form, so a reader infers it from the fields. The forms overlap: each predicate says
// which of them it accepts.
package changeform

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// hintModSeq marks a Truncated Change as a hint.
const hintModSeq = 1

// Progress says that a mailbox has reached a ModSeq. Its Prev is 0, since the bus drops a Change whose Prev equals
// its ModSeq.
func Progress(box mailbox.ID, account mailbox.AccountID, line uint64, modseq mailbox.ModSeq) *mailbox.Change {
	return &mailbox.Change{Mailbox: box, Account: account, Line: line, ModSeq: modseq, Truncated: true}
}

// WriteHint says that a session has written to a mailbox. written is nil if the messages are not known.
//
// nonce becomes the Line. It must be random, or the cluster would take the hint for a duplicate.
func WriteHint(box mailbox.ID, account mailbox.AccountID, nonce uint64, written imap.UIDSet) *mailbox.Change {
	return &mailbox.Change{Mailbox: box, Account: account, Line: nonce, ModSeq: hintModSeq, Added: written, Truncated: true}
}

// DeliveryHint says that a user may have new mail. key stands for the user's name, and becomes both account and
// mailbox. nonce is as for WriteHint.
func DeliveryHint(key mailbox.AccountID, nonce uint64) *mailbox.Change {
	return WriteHint(mailbox.ID(key), key, nonce, nil)
}

// EarlyExpunge says that messages are gone for good, before the ModSeq of their expunge is known. The caller may set
// Prev, so that the tracker first applies the changes up to it.
func EarlyExpunge(box mailbox.ID, account mailbox.AccountID, line uint64, gone imap.UIDSet) *mailbox.Change {
	return &mailbox.Change{Mailbox: box, Account: account, Line: line, Expunged: gone}
}

// UnknownChanges is EarlyExpunge, and makes the tracker ask the store for further changes. gone may be empty.
func UnknownChanges(box mailbox.ID, account mailbox.AccountID, line uint64, gone imap.UIDSet) *mailbox.Change {
	return &mailbox.Change{Mailbox: box, Account: account, Line: line, Expunged: gone, Truncated: true}
}

// IsHint accepts both hints, and Progress to the ModSeq 1.
func IsHint(c *mailbox.Change) bool { return c.Truncated && c.ModSeq == hintModSeq }

// IsDeliveryHint accepts only the event of a DeliveryHint.
func IsDeliveryHint(e *mailbox.Event) bool {
	return e.Change != nil && e.Change.Truncated && e.Mailbox == mailbox.ID(e.Account)
}

// IsOnlyProgress accepts Progress, both hints and UnknownChanges: they cover no earlier Change.
func IsOnlyProgress(c *mailbox.Change) bool { return c.Truncated && LacksPrev(c) }

// LacksPrev accepts all forms, except an EarlyExpunge whose Prev was set.
func LacksPrev(c *mailbox.Change) bool { return c.Prev == 0 }

// LacksCounts accepts Progress, both hints, UnknownChanges, and a Truncated transaction whose Counts are not known.
func LacksCounts(c *mailbox.Change) bool { return c.Truncated && c.Counts.UIDNext == 0 }

// LacksModSeq accepts EarlyExpunge and UnknownChanges.
func LacksModSeq(c *mailbox.Change) bool { return c.ModSeq == 0 }

// IsUnknownChanges accepts only UnknownChanges.
func IsUnknownChanges(c *mailbox.Change) bool { return c.Truncated && LacksModSeq(c) }
