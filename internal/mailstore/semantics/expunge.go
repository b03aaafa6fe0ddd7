package semantics

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// Expunge returns the Change that removes the messages in list.
func (m Mailbox) Expunge(list []Message) *mailbox.Change {
	c := m.Next()
	c.Expunged = UIDs(list)
	for _, old := range list {
		Count(&c.Counts, -1, old.Size, old.Flags.System)
	}
	return c
}

// UIDs returns the UIDs of messages in ascending order.
func UIDs(list []Message) (set imap.UIDSet) {
	for _, m := range list {
		uidset.Add(&set, m.UID)
	}
	return set
}

// Charge returns the quota usage that messages add (n = 1) or free (n = -1).
func Charge(n int64, list []Message) mailbox.QuotaUsage {
	add := mailbox.QuotaUsage{Messages: n * int64(len(list))}
	for _, m := range list {
		add.Storage += n * m.Size
	}
	return add
}
