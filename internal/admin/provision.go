package admin

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Provisioner manages accounts for programs. Nobody reads their warnings, strangers may choose their
// input, and they repeat requests. So it adds stricter rules to the operations of administrators, and
// changes only the account that the caller means. Refusals are a CodedError, or of kind Cannot for
// invalid input, or of kind InUse after a simultaneous change.
type Provisioner struct {
	s *Service
}

// Provisioner returns the Provisioner of a Service with a store.
func (s *Service) Provisioner() Provisioner { return Provisioner{s} }

// A Target is the account that a program changes. Its name may have another owner by now.
type Target struct {
	User    string
	Account mailbox.AccountID
}

// An Account is a user as a program sees it.
type Account struct {
	Name         string                `json:"name"`
	ID           string                `json:"account_id"`
	Aliases      []string              `json:"aliases"`
	Disabled     bool                  `json:"disabled"`
	Locked       bool                  `json:"locked"`
	HasPassword  bool                  `json:"has_password"`
	OnBackend    bool                  `json:"on_backend"` // the mail is not in the store
	Created      time.Time             `json:"created"`
	Storage      int64                 `json:"storage"`       // bytes
	StorageLimit int64                 `json:"storage_limit"` // in force; -1: none
	AppPasswords []mailbox.AppPassword `json:"app_passwords"`
}

func (p Provisioner) describe(ctx context.Context, u mailbox.User) (Account, error) {
	q, err := p.s.Store.Quota(ctx, u.Account)
	if err != nil {
		return Account{}, err
	}
	return Account{
		Name:         u.Name,
		ID:           u.Account.String(),
		Aliases:      append([]string{}, u.Aliases...), // not null in JSON
		Disabled:     u.Disabled,
		Locked:       u.Locked(),
		HasPassword:  u.HasPassword(),
		OnBackend:    p.s.loginRoute(u.Name).Upstream != "",
		Created:      u.Created,
		Storage:      q.Usage.Storage,
		StorageLimit: q.Limits.Normal().Storage,
		AppPasswords: append([]mailbox.AppPassword{}, auth.WithoutHashes(u.AppPasswords)...),
	}, nil
}

// Get returns the account with a login name.
func (p Provisioner) Get(ctx context.Context, name string) (a Account, err error) {
	err = repeatOnConflict(func() error {
		u, err := p.find(ctx, name)
		if err != nil {
			return err
		}
		a, err = p.describe(ctx, u)
		return conflictIfMissing(err)
	})
	return a, err
}

// An AccountPage is the answer of List.
type AccountPage struct {
	Users []Account `json:"users"`
	Next  string    `json:"next,omitempty"` // the argument after for the next page; empty on the last one
}

// List returns up to limit accounts whose names sort after the given one. domain may be empty.
func (p Provisioner) List(ctx context.Context, domain, after string, limit int) (AccountPage, error) {
	r := mailstore.UserRange{After: after, Limit: limit + 1} // one more tells whether a page follows
	if domain != "" {
		var err error
		r.Domain, err = p.normalizeDomain(domain)
		if err != nil {
			return AccountPage{}, err
		}
	}
	page := AccountPage{Users: []Account{}}
	for {
		users, err := p.userPage(ctx, r)
		if err != nil {
			return AccountPage{}, err
		}
		for _, u := range users {
			r.After = u.Name
			if checkUnprotected(u) != nil {
				continue
			}
			if len(page.Users) == limit {
				page.Next = page.Users[limit-1].Name
				return page, nil
			}
			a, err := p.describe(ctx, u)
			if mailbox.KindOf(err) == mailbox.NonExistent {
				continue // removed meanwhile
			}
			if err != nil {
				return AccountPage{}, err
			}
			page.Users = append(page.Users, a)
		}
		if len(users) < r.Limit {
			return page, nil
		}
	}
}

// userPage is mailstore.Users.UserPage for both spellings of an international domain.
func (p Provisioner) userPage(ctx context.Context, r mailstore.UserRange) ([]mailbox.User, error) {
	spellings := lmtp.DomainSpellings(strings.TrimPrefix(r.Domain, "@"))
	users, err := p.s.Store.UserPage(ctx, r)
	if err != nil {
		return nil, err
	}
	for _, spelling := range spellings {
		other := r
		other.Domain = "@" + spelling
		if other.Domain == r.Domain {
			continue
		}
		more, err := p.s.Store.UserPage(ctx, other)
		if err != nil {
			return nil, err
		}
		users = append(users, more...)
	}
	slices.SortFunc(users, func(a, b mailbox.User) int { return strings.Compare(a.Name, b.Name) })
	return users[:min(len(users), r.Limit)], nil
}

// on calls change with the user of a target. It begins again after a conflict with another request, and so
// finds out whether the account is gone.
func (p Provisioner) on(ctx context.Context, t Target, change func(mailbox.User) error) error {
	return repeatOnConflict(func() error {
		u, err := p.find(ctx, t.User)
		if err != nil {
			return err
		}
		if err := t.check(u); err != nil {
			return err
		}
		err = change(u)
		if mailbox.KindOf(err) == mailbox.Cannot && p.hasLostName(ctx, u) {
			return errConflict // the text may name the next owner
		}
		return conflictIfMissing(err)
	})
}

func (p Provisioner) hasLostName(ctx context.Context, u mailbox.User) bool {
	now, err := p.s.directory().User(ctx, u.Name)
	return err == nil && (now.Account != u.Account || now.Name != u.Name)
}

func conflictIfMissing(err error) error {
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return errConflict
	}
	return err
}

// reread returns the account of a target after a change.
func (p Provisioner) reread(ctx context.Context, t Target) (a Account, err error) {
	err = p.on(ctx, t, func(u mailbox.User) (err error) {
		a, err = p.describe(ctx, u)
		return err
	})
	return a, err
}

// Remove removes a user, who can be restored as after RemoveUser.
func (p Provisioner) Remove(ctx context.Context, t Target) error {
	err := p.on(ctx, t, func(u mailbox.User) error {
		if err := p.checkRemoval(ctx, u); err != nil {
			return err
		}
		sameState := func(now mailbox.User) error {
			if now.MayLogIn() != u.MayLogIn() {
				return errConflict
			}
			return t.check(now)
		}
		return p.s.removeUser(context.WithoutCancel(ctx), u, both(sameState, sameNames(u)))
	})
	if hasCode(err, CodeNoSuchUser) {
		return p.completeRemoval(ctx, t, err)
	}
	return err
}

// completeRemoval frees the names that an interrupted removal has left in the directory of a store with
// shards. It returns missing, unless that fails.
func (p Provisioner) completeRemoval(ctx context.Context, t Target, missing error) error {
	name, _ := p.s.Names.Normalize(t.User) // find has checked the name
	err := p.s.Store.FinishRemoval(ctx, name)
	if mailbox.KindOf(err) == mailbox.Unavailable {
		return err
	}
	return missing
}

// SetLock locks or unlocks a user, also during a migration. A disabled user stays disabled.
func (p Provisioner) SetLock(ctx context.Context, t Target, locked bool) (Account, error) {
	err := p.on(ctx, t, func(u mailbox.User) error {
		backend := p.s.loginRoute(u.Name).Backend
		accounts := p.s.onlyIf(t.check).Accounts
		switch {
		case backend != "":
			return &CodedError{CodeManagedElsewhere, "the backend " + backend + " checks the password of " + u.Name}
		case locked == u.Locked():
			return nil
		case locked:
			return accounts.Lock(ctx, u.Name)
		}
		return accounts.Unlock(ctx, u.Name)
	})
	if err != nil {
		return Account{}, err
	}
	return p.reread(ctx, t)
}
