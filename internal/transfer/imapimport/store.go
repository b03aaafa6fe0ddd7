package imapimport

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// A Store gives access to the mail of a local account. A set of UIDs may have at most
// mailstore.ChunkSize messages. UIDs that do not exist are ignored.
type Store interface {
	transfer.Store

	// CreateFor creates a mailbox with special uses.
	CreateFor(ctx context.Context, name string, use []imap.MailboxAttr) (mailstore.Info, error)
	// ChangeFlags adds some flags to messages, and removes others.
	ChangeFlags(ctx context.Context, box mailbox.ID, uids imap.UIDSet, add, remove mailbox.Flags) error
	// Remove expunges messages, even if they do not have the flag \Deleted.
	Remove(ctx context.Context, box mailbox.ID, uids imap.UIDSet) error
	// ChangesSince returns the changes after a mod-sequence, or nil if they are not known.
	ChangesSince(ctx context.Context, box mailbox.ID, since mailbox.ModSeq) (*mailbox.Change, error)
	// Delete deletes a mailbox, and Unsubscribe a subscription.
	Delete(ctx context.Context, name string) error
	Unsubscribe(ctx context.Context, name string) error
}
