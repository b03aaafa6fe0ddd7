package sharded

import (
	"context"
	"errors"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/mailbox"
)

// RemovedUserList implements mailstore.RemovedUsers. It needs all shards.
func (s *Store) RemovedUserList(ctx context.Context) ([]mailbox.RemovedUser, error) {
	return s.mergeRemoved(func(store *postgres.Store) ([]mailbox.RemovedUser, error) { return store.RemovedUserList(ctx) })
}

// RemovedNamed implements mailstore.RemovedUsers. It needs all shards.
func (s *Store) RemovedNamed(ctx context.Context, name string) ([]mailbox.RemovedUser, error) {
	return s.mergeRemoved(func(store *postgres.Store) ([]mailbox.RemovedUser, error) { return store.RemovedNamed(ctx, name) })
}

// mergeRemoved calls find for all shards, and sorts the results by the time of the removal.
func (s *Store) mergeRemoved(find func(*postgres.Store) ([]mailbox.RemovedUser, error)) (list []mailbox.RemovedUser, err error) {
	err = s.each("list removed users", func(store *postgres.Store) error {
		part, err := find(store)
		list = append(list, part...)
		return err
	})
	slices.SortStableFunc(list, func(a, b mailbox.RemovedUser) int { return a.Removed.Compare(b.Removed) })
	return list, err
}

// withRemoved finds the shard that keeps a removed account.
func (s *Store) withRemoved(ctx context.Context, op string, account mailbox.AccountID) (*postgres.Store, error) {
	var found *postgres.Store
	err := s.each(op, func(store *postgres.Store) error {
		here, err := store.HasRemoved(ctx, account)
		if here {
			found = store
		}
		return err
	})
	if found != nil {
		return found, nil
	}
	if err == nil {
		err = refuse(mailbox.NonExistent, op, "no such removed account")
	}
	return nil, err
}

// RestoreUser implements mailstore.RemovedUsers. As in AddUser, the directory's entry is written
// before the account is restored, and confirmed after it.
func (s *Store) RestoreUser(ctx context.Context, account mailbox.AccountID, name string) (u mailbox.User, err error) {
	const op = "restore user"
	store, err := s.withRemoved(ctx, op, account)
	if err != nil {
		return u, err
	}
	if err := s.FinishRemoval(ctx, name); err != nil {
		return u, err
	}
	d := s.directory()
	p, err := d.Add(ctx, postgres.Place{Account: account, UserName: name, Shard: store.Shard()}, nil)
	if err != nil {
		return u, err
	}
	if p.Account != account {
		return u, refuse(mailbox.AlreadyExists, op, "another user is being added with the name "+name)
	}
	if u, err = store.RestoreUser(ctx, account, name); err != nil {
		if kind := mailbox.KindOf(err); kind != mailbox.Unknown && kind != mailbox.Unavailable {
			err = errors.Join(err, d.Abandon(ctx, account))
		}
		return mailbox.User{}, err
	}
	u, err = s.confirmUser(ctx, u)
	if err != nil {
		return mailbox.User{}, &mailbox.Error{Kind: mailbox.Unknown, Op: op, Err: err}
	}
	return u, nil
}

// confirmUser confirms the directory's entry of a user who has been written to a shard. The shard knows only its own
// names, so a user of another shard may have one of the aliases. The result lacks these.
func (s *Store) confirmUser(ctx context.Context, u mailbox.User) (mailbox.User, error) {
	var aliases []string
	for _, alias := range u.Aliases {
		err := s.directory().Claim(ctx, u.Account, []string{alias})
		if err == nil {
			aliases = append(aliases, alias)
		} else if mailbox.KindOf(err) != mailbox.AlreadyExists {
			return u, err
		}
	}
	if len(aliases) < len(u.Aliases) {
		u.Aliases = aliases
		err := s.on(ctx, "confirm user", u.Account, func(store *postgres.Store) error {
			return store.UpdateUser(ctx, u.Account, mailbox.UserChange{Aliases: &aliases})
		})
		if err != nil {
			return u, err
		}
	}
	return u, s.directory().Settle(ctx, u.Account, aliases)
}

// DeleteRemoved implements mailstore.RemovedUsers.
func (s *Store) DeleteRemoved(ctx context.Context, account mailbox.AccountID) error {
	store, err := s.withRemoved(ctx, "delete removed account", account)
	if err != nil {
		return err
	}
	return store.DeleteRemoved(ctx, account)
}
