package mailstore

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// A Poller is a Remote whose server must be asked for changes.
type Poller interface {
	// Poll finds the changes that the server would report to a NOOP that is sent now, in a mailbox
	// that some node watches. It returns a Truncated Change up to which they are published.
	// Concurrent calls share a question to the server.
	Poll(ctx context.Context, box mailbox.ID) (*mailbox.Change, error)
}

// An Owned Remote has the IDs of a user name, which may pass to another person.
type Owned interface {
	// Owner returns a number that differs unless the mail certainly belongs to the same person.
	// Data that a node keeps beyond a login is valid only for the same number.
	Owner() uint64
}
