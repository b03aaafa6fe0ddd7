package clientcommand

// This file tells a store which mailbox the client of a call has selected. It travels in the
// context, because the methods of mailstore.Store are released.

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

type mailboxKey struct{}

// WithMailbox returns a context for a command of a client that has selected box.
func WithMailbox(ctx context.Context, box mailbox.ID) context.Context {
	return context.WithValue(ctx, mailboxKey{}, box)
}

// MailboxFrom returns the mailbox that WithMailbox has added to ctx, or the zero ID.
func MailboxFrom(ctx context.Context) mailbox.ID {
	box, _ := ctx.Value(mailboxKey{}).(mailbox.ID)
	return box
}
