package sharing

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Accounts is the part of a mailstore.Store that IsPublic reads.
type Accounts interface {
	User(ctx context.Context, name string) (mailbox.User, error)
	List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error)
	ACLOf(ctx context.Context, accounts []mailbox.AccountID) (mailbox.ACL, error)
}

// IsPublic reports whether the account with this login name has public mailboxes, and no password.
// It reads the store only for the name of a Keeper.
//
// A person whom a login source knows as "shared" has no password in the store either. That account
// becomes public when it gives somebody a right.
func IsPublic(ctx context.Context, store Accounts, name string) (bool, error) {
	if name != Keeper(name) {
		return false, nil
	}
	u, err := store.User(ctx, name)
	if err != nil || !IsKeeper(u) {
		return false, err
	}
	acl, err := store.ACLOf(ctx, []mailbox.AccountID{u.Account})
	if err != nil {
		return false, err
	}
	for _, g := range acl.Grants {
		if valid(&g) && g.To.User != u.Account {
			return true, nil
		}
	}
	boxes, err := store.List(ctx, u.Account)
	return arePublic(boxes), err
}

// arePublic reports whether a Keeper's mailboxes were created as public ones, although none is shared
// yet. These never have a special use, whereas a person's account begins with Sent and Trash.
func arePublic(boxes []mailstore.Info) bool {
	for _, box := range boxes {
		if len(box.SpecialUse) > 0 {
			return false
		}
	}
	return len(boxes) > 1 // more than INBOX
}
