package admin

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// errConflict means that another request has changed a user between the checks and the write.
var errConflict = &mailbox.Error{Kind: mailbox.InUse, Op: "change user", Text: "the user was changed at the same moment: try again"}

// repeatOnConflict calls attempt again, a few times, while it returns errConflict.
func repeatOnConflict(attempt func() error) (err error) {
	const attempts = 10
	for i := range attempts {
		time.Sleep(time.Duration(i*i) * time.Millisecond) // on shards, the other request takes several commits
		err = attempt()
		if !errors.Is(err, errConflict) {
			break
		}
	}
	return err
}

// A precondition returns an error if a user must not be changed, see mailbox.UserChange.If.
type precondition = func(mailbox.User) error

// sameNames requires that a user still has the account and the names of before.
func sameNames(before mailbox.User) precondition {
	return func(u mailbox.User) error {
		if u.Account != before.Account || !slices.Equal(namesOf(u), namesOf(before)) {
			return errConflict
		}
		return nil
	}
}

// both returns the first error of two preconditions.
func both(first, second precondition) precondition {
	return func(u mailbox.User) error {
		if err := first(u); err != nil {
			return err
		}
		return second(u)
	}
}

func withPrecondition(c mailbox.UserChange, check precondition) mailbox.UserChange {
	c.If = new(both(c.Check, check))
	return c
}

// onlyIf returns a Service whose Accounts adds no user, and updates only users who pass check.
func (s *Service) onlyIf(check precondition) *Service {
	limited := *s
	limited.Accounts = s.Accounts.Wrap(func(store auth.UserStore) auth.UserStore { return conditionalStore{store, check} })
	return &limited
}

type conditionalStore struct {
	auth.UserStore
	check precondition
}

func (conditionalStore) AddUser(context.Context, mailbox.User) (mailbox.User, error) {
	return mailbox.User{}, errConflict
}

func (s conditionalStore) UpdateUser(ctx context.Context, account mailbox.AccountID, c mailbox.UserChange) error {
	return s.UserStore.UpdateUser(ctx, account, withPrecondition(c, s.check))
}
