// Package named finds the accounts of users in tests.
package named

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// Users finds users by name or alias.
type Users interface {
	User(ctx context.Context, name string) (mailbox.User, error)
}

// Account returns the account of the user with this name, which is no alias, or zero.
func Account(ctx context.Context, users Users, name string) mailbox.AccountID {
	u, err := users.User(context.WithoutCancel(ctx), name)
	if err != nil || u.Name != name {
		return mailbox.AccountID{}
	}
	return u.Account
}
