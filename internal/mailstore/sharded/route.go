package sharded

import (
	"context"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/mailbox"
)

// attempts limits how often one request looks for the shard of an account. The account may move
// more than once during the request.
const attempts = 4

// missing reports whether err may mean that the account is on another shard. The error for a
// missing body is of kind Expunged, even if the whole mailbox is missing.
func missing(err error) bool {
	kind := mailbox.KindOf(err)
	return err != nil && (kind == mailbox.NonExistent || kind == mailbox.Expunged)
}

// on calls f with the shard that has the account. If f fails because the account has moved to
// another shard, f is called again with that shard. On a shard without the account, f must do
// nothing and fail with kind NonExistent or Expunged.
func (s *Store) on(ctx context.Context, op string, account mailbox.AccountID, f func(*postgres.Store) error) error {
	sh, remembered := s.routes.accounts.get(account)
	for range attempts {
		if !remembered {
			var err error
			if sh, err = s.locate(ctx, op, account); err != nil {
				return err
			}
		}
		store, err := sh.get(op)
		if err != nil {
			return err
		}
		err = f(store)
		if !missing(err) {
			return err
		}
		// Perhaps f has failed because the account is not on this shard. But if the shard has the
		// account now, it also had the account during f. Then the error has another cause, and is
		// returned.
		here, holdsErr := store.Holds(ctx, account)
		if holdsErr != nil {
			return holdsErr
		}
		if here {
			return err
		}
		next, findErr := s.relocate(ctx, op, account, sh)
		if mailbox.KindOf(findErr) == mailbox.NonExistent || next == sh {
			return err // no shard has the account
		}
		if findErr != nil {
			return findErr
		}
		sh, remembered = next, true
	}
	return refuse(mailbox.Unavailable, op, "the account is being moved")
}

// relocate is like locate, for an account that is not on the shard old.
func (s *Store) relocate(ctx context.Context, op string, account mailbox.AccountID, old *shard) (*shard, error) {
	s.routes.accounts.forget(account)
	sh, err := s.locate(ctx, op, account)
	if err != nil || sh != old {
		return sh, err
	}
	// The directory may be outdated, during a move or after a restore.
	return s.followMove(ctx, op, postgres.Place{Account: account, Shard: old.Name})
}

// locate asks the directory for the shard of an account, and caches it.
func (s *Store) locate(ctx context.Context, op string, account mailbox.AccountID) (*shard, error) {
	p, err := s.directory().Find(ctx, account)
	if err != nil {
		return nil, err
	}
	return s.shardAt(ctx, op, p)
}

// shardAt returns the shard of a place, and caches it. If the account is being moved and the move
// has passed its point of no return, shardAt completes it first.
func (s *Store) shardAt(ctx context.Context, op string, p postgres.Place) (*shard, error) {
	if p.State == postgres.Removing {
		return nil, refuse(mailbox.NonExistent, op, "no such account")
	}
	if p.Moving != "" {
		return s.followMove(ctx, op, p)
	}
	sh, err := s.named(op, p.Shard)
	if err != nil {
		return nil, err
	}
	s.routes.accounts.put(p.Account, sh)
	return sh, nil
}

// followMove does the same as shardAt, for an account that may have left p.Shard.
func (s *Store) followMove(ctx context.Context, op string, p postgres.Place) (*shard, error) {
	to, err := s.departed(ctx, p)
	if err != nil {
		return nil, err
	}
	if to == "" {
		to = p.Shard
	} else {
		p.Moving = to
		if err := s.completeMove(ctx, p); err != nil {
			return nil, err
		}
	}
	return s.shardAt(ctx, op, postgres.Place{Account: p.Account, State: p.State, Shard: to})
}

// onBox finds the account of a mailbox, and then does the same as the method on.
func (s *Store) onBox(ctx context.Context, op string, box mailbox.ID, f func(*postgres.Store) error) error {
	account, err := s.owner(ctx, op, box)
	if err != nil {
		return err
	}
	return s.on(ctx, op, account, f)
}

// owner returns the account of a mailbox, and caches it.
func (s *Store) owner(ctx context.Context, op string, box mailbox.ID) (account mailbox.AccountID, err error) {
	account, ok := s.routes.boxes.get(box)
	if ok {
		return account, nil
	}
	// In the middle of a move, an account is on neither shard. So if no shard has the mailbox,
	// complete all such moves and ask again.
	account, err = s.askAll(ctx, op, box)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		err = s.finishMoves(ctx)
		if err == nil {
			account, err = s.askAll(ctx, op, box)
		}
	}
	if err == nil {
		s.routes.boxes.put(box, account)
	}
	return account, err
}

// askAll asks all shards for the account of a mailbox.
func (s *Store) askAll(ctx context.Context, op string, box mailbox.ID) (mailbox.AccountID, error) {
	var found atomic.Pointer[mailbox.AccountID]
	errs := s.first(ctx, op, func(ctx context.Context, store *postgres.Store) error {
		account, err := store.Owner(ctx, box)
		if err == nil {
			found.Store(&account)
		}
		return err
	})
	if account := found.Load(); account != nil {
		return *account, nil
	}
	for _, err := range errs {
		if mailbox.KindOf(err) != mailbox.NonExistent {
			return mailbox.AccountID{}, err // this shard may have the mailbox
		}
	}
	return mailbox.AccountID{}, refuse(mailbox.NonExistent, op, "no such mailbox")
}
