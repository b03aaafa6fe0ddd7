package upstream

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A writer implements mailstore.Writer with sideWrites.
type writer struct {
	*Store
	selected mailbox.ID // by the client; zero: none
}

// Writer implements mailstore.Backend.
func (r remote) Writer(selected mailbox.ID) mailstore.Writer { return writer{r.store, selected} }

// Create implements mailstore.Mailboxes.
func (s *Store) Create(ctx context.Context, account mailbox.AccountID, name string, use []imap.MailboxAttr) (mailstore.Info, error) {
	return writer{Store: s}.Create(ctx, account, name, use)
}

// Delete implements mailstore.Mailboxes.
func (s *Store) Delete(ctx context.Context, account mailbox.AccountID, name string) error {
	return writer{Store: s}.Delete(ctx, account, name)
}

// Rename implements mailstore.Mailboxes.
func (s *Store) Rename(ctx context.Context, account mailbox.AccountID, from, to string) error {
	return writer{Store: s}.Rename(ctx, account, from, to)
}

// Subscribe implements mailstore.Mailboxes.
func (s *Store) Subscribe(ctx context.Context, account mailbox.AccountID, name string, on bool) error {
	return writer{Store: s}.Subscribe(ctx, account, name, on)
}

// Append implements mailstore.Messages.
func (s *Store) Append(ctx context.Context, id mailbox.ID, messages []mailstore.Incoming) (mailstore.Appended, error) {
	return writer{Store: s}.Append(ctx, id, messages)
}
