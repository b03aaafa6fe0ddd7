package semantics

import (
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// Keep divides the expunged messages of a mailbox with these special uses into those that are kept
// for a while (see mailstore.DeletedMail), and drafts. Mail programs delete the previous version of a
// draft each time they save it, so old drafts would fill the disk.
func Keep(use []imap.MailboxAttr, list []Message) (kept, drafts []Message) {
	isDraft := func(m Message) bool { return m.Flags.System&mailbox.Draft != 0 }
	switch {
	case slices.Contains(use, imap.MailboxAttrDrafts):
		return nil, list
	case !slices.ContainsFunc(list, isDraft):
		return list, nil
	}
	for _, m := range list {
		if isDraft(m) {
			drafts = append(drafts, m)
		} else {
			kept = append(kept, m)
		}
	}
	return kept, drafts
}

// Undeleted removes the flag \Deleted from kept messages that are to be restored.
func Undeleted(list []Message) {
	for i := range list {
		list[i].Flags.System &^= mailbox.Deleted
	}
}

// A KeptMessage is a kept message with the time of its deletion, in Unix seconds.
type KeptMessage struct {
	Message
	Deleted int64
}

// Expire selects up to limit messages to be deleted for good, from a list that begins with the
// oldest ones. It selects those that were deleted at the Unix time cutoff or earlier, and further
// ones until they have neededBytes together. It also returns their bytes, and the Unix time at which
// the first remaining message was deleted, or 0 if none remains.
func Expire(list []KeptMessage, cutoff, neededBytes int64, limit int) (gone []Message, freed, next int64) {
	for _, m := range list {
		expired := m.Deleted <= cutoff
		if len(gone) == limit || !expired && freed >= neededBytes {
			return gone, freed, m.Deleted
		}
		gone = append(gone, m.Message)
		freed += m.Size
	}
	return gone, freed, 0
}

// KeptLimit returns how many bytes of deleted messages an account may keep; negative: any number.
// An account above its limit on storage cannot add mail, so its deleted mail needs no limit. Its
// quota may have been lowered by mistake.
func KeptLimit(limit, usage int64, p mailbox.QuotaPolicy) int64 {
	if limit < 0 || usage > limit+p.Grace+p.Trash.Storage {
		return -1
	}
	return max(limit, p.MinKept)
}
