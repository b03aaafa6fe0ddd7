package semantics

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// maxUID is the highest UID (RFC 9051 §2.3.1.1). No message gets it, because UIDNEXT must be a
// valid UID too.
const maxUID = 1<<32 - 1

// TakeUID returns the UID of a new message and raises c.UIDNext. That is the requested UID or, if
// it is 0, the next one. The error is of kind Cannot if the requested UID may have been used
// before, and of kind Limit if no UIDs are left.
func TakeUID(op string, c *mailbox.Counts, requested imap.UID) (imap.UID, error) {
	if requested != 0 && requested < c.UIDNext {
		return 0, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "the UID is taken"}
	}
	uid := max(requested, c.UIDNext)
	if uid == maxUID {
		return 0, noUIDs(op)
	}
	c.UIDNext = uid + 1
	return uid, nil
}

func noUIDs(op string) error {
	return &mailbox.Error{Kind: mailbox.Limit, Op: op, Text: "the mailbox has no UIDs left"}
}
