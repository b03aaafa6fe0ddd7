package admin

import (
	"context"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A binding keeps one operation to the account that its subject has had at first: a name may get another owner at
// any moment. So operations look up names only through Service.directory, and change users by their accounts.
type binding struct {
	store   mailstore.Users
	subject string                            // the normalised name of the user whom the operation concerns, or ""
	account atomic.Pointer[mailbox.AccountID] // of the subject; nil until a lookup finds one
}

// bound returns the Service for one operation. account is that of the subject, or zero if it is not known yet.
func (s *Service) bound(subject string, account mailbox.AccountID) *Service {
	b := &binding{store: s.Store, subject: subject}
	if !account.IsZero() {
		b.account.Store(&account)
	}
	limited := *s
	limited.binding = b
	if s.Accounts != nil {
		limited.Accounts = s.Accounts.WithDirectory(b)
	}
	return &limited
}

// directory returns the means to find users by name or alias.
func (s *Service) directory() auth.Directory {
	if s.binding == nil {
		return s.Store
	}
	return s.binding
}

// addUser adds a user. If that is the subject, the rest of the operation concerns the new account.
func (s *Service) addUser(ctx context.Context, n auth.NewUser) (mailbox.User, error) {
	u, err := s.Accounts.Add(ctx, n)
	if err == nil && s.binding != nil && u.Name == s.binding.subject {
		s.binding.account.Store(new(u.Account))
	}
	return u, err
}

// subjectAccount returns the account of the subject, or zero if no lookup has found one.
func (b *binding) subjectAccount() mailbox.AccountID {
	account := b.account.Load()
	if account == nil {
		return mailbox.AccountID{}
	}
	return *account
}

// User implements auth.Directory. The subject keeps its name, even if it was renamed meanwhile.
func (b *binding) User(ctx context.Context, name string) (mailbox.User, error) {
	if name != b.subject {
		return b.store.User(ctx, name)
	}
	account := b.subjectAccount()
	if !account.IsZero() {
		u, err := findAccount(ctx, b.store, name, account)
		u.Name = name
		return u, err
	}
	u, err := b.store.User(ctx, name)
	if err == nil && u.Name == name {
		b.account.CompareAndSwap(nil, new(u.Account))
	}
	return u, err
}

// findAccount returns the user with an account, who has had this name.
func findAccount(ctx context.Context, store mailstore.Users, name string, account mailbox.AccountID) (mailbox.User, error) {
	u, err := store.UserByAccount(ctx, account)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		const text = "no such user: the account was removed meanwhile"
		return mailbox.User{}, &mailbox.Error{Kind: mailbox.NonExistent, Op: "find user " + name, Text: text}
	}
	return u, err
}
