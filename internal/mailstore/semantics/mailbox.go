package semantics

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Mailbox is the state of a mailbox before a change, with the limits that apply. Its methods
// compute the change: the ModSeq and Counts of the returned Change are the new state of the
// mailbox.
//
// Invariant: Counts are the sums of the mailbox's messages, all UIDs are below UIDNEXT, and
// Keywords has each keyword of a message once. Keywords that differ only in case are the same.
type Mailbox struct {
	mailstore.Info
	Op       string   // the operation, for errors
	Line     uint64   // of the Change
	Keywords []string // in the order of first use; some may be on no message any more
	Limits   Keywords
	// InUse returns the different values of Flags.Keywords that the messages have. It is called only
	// at the limit, so that unused keywords make room. If it is nil, all keywords stay.
	InUse func() ([]string, error)
	// GuestSeen has the private \Seen flags of FlagUpdate.Guest, ascending by UID. It is used only
	// if \Seen is private in the mailbox.
	GuestSeen []PrivateSeen
}

// A Message has those columns of a message's row that the rules need to compute a change.
type Message struct {
	UID    imap.UID
	ModSeq mailbox.ModSeq
	Size   int64
	Body   int64 // the number that the store gave to its body
	Flags  mailbox.Flags
	// Delivery marks a message that has newly arrived. It is not stored in the row.
	Delivery bool
	EmailID  [16]byte // only for Append
}

// Unchanged returns a Change without any effect.
func (m Mailbox) Unchanged() *mailbox.Change {
	return &mailbox.Change{Mailbox: m.ID, Account: m.Account, Line: m.Line, Prev: m.ModSeq, ModSeq: m.ModSeq, Counts: m.Counts}
}

// Next returns an empty Change with the next ModSeq. The caller adds the effect of the change.
func (m Mailbox) Next() *mailbox.Change {
	c := m.Unchanged()
	c.ModSeq++
	return c
}
