package optional

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// A NameLister is a store that can describe some names without reading all mailboxes. Info is
// mailstore.Info.
type NameLister[Info any] interface {
	// ListName returns a part of the result of List: at least the entry with this valid name, one
	// mailbox below it and one subscribed name below it, as far as they exist. Of the entries below
	// the name, only the name is reliable, and that one has an ID and one is subscribed.
	ListName(ctx context.Context, account mailbox.AccountID, name string) ([]Info, error)

	// ListBelow returns a part of the result of List: at least all entries below this valid name.
	ListBelow(ctx context.Context, account mailbox.AccountID, parent string) ([]Info, error)

	// ListLevel returns a part of the result of List: at least what ListName returns for each name
	// directly below parent, which is valid, or empty for the top level.
	ListLevel(ctx context.Context, account mailbox.AccountID, parent string) ([]Info, error)
}
