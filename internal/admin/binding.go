package admin

import (
	"context"
	"slices"
	"sync"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A binding keeps one operation to the accounts that its names have had at first: a name may get another owner at
// any moment. Stores change users by name, so each operation gets them only through its binding (Service.bound).
type binding struct {
	store   mailstore.Store
	subject string // the normalised name of the user whom the operation concerns, or ""

	mu       sync.Mutex
	accounts map[string]mailbox.AccountID // by login name; zero: nobody has had it at the last lookup
}

// bound returns the Service for one operation. account is that of the subject, or zero if it is not known yet.
func (s *Service) bound(subject string, account mailbox.AccountID) *Service {
	b := &binding{store: s.Store, subject: subject, accounts: map[string]mailbox.AccountID{}}
	if !account.IsZero() {
		b.accounts[subject] = account
	}
	limited := *s
	limited.binding = b
	if s.Store != nil {
		limited.Store = boundStore{s.Store, b}
	}
	if s.Accounts != nil {
		limited.Accounts = s.Accounts.Wrap(func(store auth.UserStore) auth.UserStore { return boundUserStore{store, b} })
	}
	return &limited
}

// accountOf returns the account of a name. known is false before the first lookup.
func (b *binding) accountOf(name string) (account mailbox.AccountID, known bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	account, known = b.accounts[name]
	return account, known
}

// note binds a name to an account, unless it has one.
func (b *binding) note(name string, account mailbox.AccountID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.accounts[name].IsZero() {
		b.accounts[name] = account
	}
}

// noteAdded binds the name of a user whom the operation has made.
func (b *binding) noteAdded(u mailbox.User, err error) (mailbox.User, error) {
	if err == nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.accounts[u.Name] = u.Account
	}
	return u, err
}

// user looks a name up. The subject keeps its name, even if it was renamed meanwhile.
func (b *binding) user(ctx context.Context, directory auth.Directory, name string) (mailbox.User, error) {
	account, _ := b.accountOf(name)
	if name == b.subject && !account.IsZero() {
		u, err := findAccount(ctx, b.store, name, account)
		u.Name = name
		return u, err
	}
	u, err := directory.User(ctx, name)
	switch {
	case err == nil && u.Name == name:
		b.note(name, u.Account)
	case err == nil || mailbox.KindOf(err) == mailbox.NonExistent:
		b.note(name, mailbox.AccountID{})
	}
	return u, err
}

// findAccount returns the user with an account, who has had this name.
func findAccount(ctx context.Context, store mailstore.Users, name string, account mailbox.AccountID) (mailbox.User, error) {
	u, err := store.User(ctx, name)
	if err == nil && u.Account == account {
		return u, nil
	}
	if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
		return mailbox.User{}, err
	}
	users, err := store.UserList(ctx)
	if err != nil {
		return mailbox.User{}, err
	}
	i := slices.IndexFunc(users, func(u mailbox.User) bool { return u.Account == account })
	if i < 0 {
		return mailbox.User{}, errRemovedMeanwhile(name)
	}
	return users[i], nil
}

func errRemovedMeanwhile(name string) error {
	return &mailbox.Error{Kind: mailbox.NonExistent, Op: "find user " + name, Text: "no such user: the account was removed meanwhile"}
}

// write calls change with the present name of the account that a name is bound to, and with a precondition that
// refuses any other account.
func (b *binding) write(ctx context.Context, name string, change func(name string, check precondition) error) error {
	if _, known := b.accountOf(name); !known {
		if _, err := b.user(ctx, b.store, name); err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
			return err
		}
	}
	account, _ := b.accountOf(name)
	check := hasAccount(name, account)
	err := change(name, check)
	if mailbox.KindOf(err) != mailbox.NonExistent || account.IsZero() {
		return err
	}
	u, findErr := findAccount(ctx, b.store, name, account)
	if findErr != nil || u.Name == name {
		return err
	}
	return change(u.Name, check)
}

// hasAccount requires that a name still belongs to an account.
func hasAccount(name string, account mailbox.AccountID) precondition {
	return func(u mailbox.User) error {
		if u.Account != account {
			return errRemovedMeanwhile(name)
		}
		return nil
	}
}

// guard returns writes that fail if a name has another owner than at its lookup.
func (b *binding) guard(list []mailbox.UserWrite) []mailbox.UserWrite {
	list = slices.Clone(list)
	for i, w := range list {
		if account, _ := b.accountOf(w.Name); !w.New && !account.IsZero() {
			list[i].Change = withPrecondition(w.Change, hasAccount(w.Name, account))
		}
	}
	return list
}

// A boundStore is a store whose users are reached through a binding.
type boundStore struct {
	mailstore.Store
	b *binding
}

// unbound returns the store itself, for code that must recognise it.
func unbound(store mailstore.Store) mailstore.Store {
	if bound, isBound := store.(boundStore); isBound {
		return bound.Store
	}
	return store
}

func (s boundStore) User(ctx context.Context, name string) (mailbox.User, error) {
	return s.b.user(ctx, s.Store, name)
}

func (s boundStore) AddUser(ctx context.Context, u mailbox.User, boxes []mailstore.NewMailbox) (mailbox.User, error) {
	return s.b.noteAdded(s.Store.AddUser(ctx, u, boxes))
}

func (s boundStore) RestoreUser(ctx context.Context, account mailbox.AccountID, name string) (mailbox.User, error) {
	return s.b.noteAdded(s.Store.RestoreUser(ctx, account, name))
}

func (s boundStore) WriteUsers(ctx context.Context, list []mailbox.UserWrite, boxes []mailstore.NewMailbox) error {
	return s.Store.WriteUsers(ctx, s.b.guard(list), boxes)
}

func (s boundStore) UpdateUser(ctx context.Context, name string, c mailbox.UserChange) error {
	return s.b.write(ctx, name, func(name string, check precondition) error {
		return s.Store.UpdateUser(ctx, name, withFirstPrecondition(c, check))
	})
}

func (s boundStore) RemoveUser(ctx context.Context, name string) error {
	return s.RemoveUserIf(ctx, name, nil)
}

func (s boundStore) RemoveUserIf(ctx context.Context, name string, further precondition) error {
	return s.b.remove(ctx, name, further)
}

// remove is mailstore.Users.RemoveUserIf.
func (b *binding) remove(ctx context.Context, name string, further precondition) error {
	return b.write(ctx, name, func(name string, check precondition) error {
		if further != nil {
			check = both(check, further)
		}
		return b.store.RemoveUserIf(ctx, name, check)
	})
}

func withFirstPrecondition(c mailbox.UserChange, check precondition) mailbox.UserChange {
	c.If = new(both(check, c.Check))
	return c
}

// A boundUserStore is the same for auth.Service.
type boundUserStore struct {
	auth.UserStore
	b *binding
}

func (s boundUserStore) User(ctx context.Context, name string) (mailbox.User, error) {
	return s.b.user(ctx, s.UserStore, name)
}

func (s boundUserStore) UserList(ctx context.Context) ([]mailbox.User, error) {
	users, err := s.UserStore.UserList(ctx)
	for _, u := range users {
		s.b.note(u.Name, u.Account)
	}
	return users, err
}

func (s boundUserStore) AddUser(ctx context.Context, u mailbox.User) (mailbox.User, error) {
	return s.b.noteAdded(s.UserStore.AddUser(ctx, u))
}

func (s boundUserStore) WriteUsers(ctx context.Context, list []mailbox.UserWrite) error {
	return s.UserStore.WriteUsers(ctx, s.b.guard(list))
}

func (s boundUserStore) UpdateUser(ctx context.Context, name string, c mailbox.UserChange) error {
	return s.b.write(ctx, name, func(name string, check precondition) error {
		return s.UserStore.UpdateUser(ctx, name, withFirstPrecondition(c, check))
	})
}

func (s boundUserStore) RemoveUser(ctx context.Context, name string) error {
	return s.b.remove(ctx, name, nil)
}
