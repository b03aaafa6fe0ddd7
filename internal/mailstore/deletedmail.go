package mailstore

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// DeletedMail keeps deleted messages for a while (the store's option DeletedRetention). Kept
// messages are expunged messages, and the messages of deleted mailboxes. They do not count towards
// the quota. Drafts, and messages that were replaced, are not kept.
//
// A kept message has its former UID, and all flags except \Deleted. The Store's other methods do
// not find it.
type DeletedMail interface {
	// KeptMailboxes returns the mailboxes of an account that have kept messages, sorted by name. A
	// mailbox that was deleted is one of them, and it is listed twice if messages were expunged
	// from it before: then Deleted is zero. The field ID is valid only for methods of DeletedMail. Counts
	// has only Messages and Size.
	KeptMailboxes(ctx context.Context, account mailbox.AccountID) ([]Info, error)

	// KeptPage does the same as Messages.Page. Row.Saved is the time of the deletion.
	KeptPage(ctx context.Context, kept mailbox.ID, uids imap.UIDSet, fields Fields, limit int, p *Page) error

	// KeptBody does the same as Messages.Body.
	KeptBody(ctx context.Context, kept mailbox.ID, uid imap.UID) (Body, error)

	// RestoreKept moves kept messages into a mailbox of the same account, in one transaction. They
	// get new UIDs. The error is of kind OverQuota if the account has no room for them. Callers
	// limit uids to ChunkSize messages.
	RestoreKept(ctx context.Context, kept, to mailbox.ID, uids imap.UIDSet) (Copied, error)

	// DeleteKept deletes kept messages for good, and returns their number. Callers limit uids to
	// ChunkSize messages.
	DeleteKept(ctx context.Context, kept mailbox.ID, uids imap.UIDSet) (int, error)
}

// actorKey is the context key of WithActor.
type actorKey struct{}

// WithActor returns a context for deletions by the given user or program. The store keeps this text
// with the messages (Row.DeletedBy).
func WithActor(ctx context.Context, who string) context.Context {
	return context.WithValue(ctx, actorKey{}, who)
}

// Actor returns the text that was given to WithActor, or "".
func Actor(ctx context.Context) string {
	who, _ := ctx.Value(actorKey{}).(string)
	return who
}

// KeptUsage adds up the kept messages of an account.
func KeptUsage(ctx context.Context, store DeletedMail, account mailbox.AccountID) (u mailbox.QuotaUsage, err error) {
	list, err := store.KeptMailboxes(ctx, account)
	for _, k := range list {
		u.Storage += k.Counts.Size
		u.Messages += int64(k.Counts.Messages)
	}
	return u, err
}
