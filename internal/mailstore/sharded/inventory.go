package sharded

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/mailbox"
)

// UserCount implements mailstore.Inventory.
func (s *Store) UserCount(ctx context.Context) (sum int64, err error) {
	err = s.each("count users", func(p *postgres.Store) error {
		n, err := p.UserCount(ctx)
		sum += n
		return err
	})
	return sum, err
}

// SearchUsers implements mailstore.Inventory.
func (s *Store) SearchUsers(ctx context.Context, search mailstore.UserSearch) (mailstore.UserMatches, error) {
	moves, err := s.directory().Moves(ctx)
	if err == nil && len(moves) > 0 { // as in mergeUsers
		err = s.finishMoves(ctx)
	}
	if err != nil {
		return mailstore.UserMatches{}, err
	}
	ranking := mailstore.UserRanking{Limit: search.Limit}
	total := 0
	err = s.each("search users", func(p *postgres.Store) error {
		found, err := p.SearchUsers(ctx, search)
		for _, m := range found.First {
			ranking.Add(m)
		}
		total += found.Total
		return err
	})
	return mailstore.UserMatches{First: ranking.First(), Total: total}, err
}

// FirstName implements mailstore.Inventory.
func (s *Store) FirstName(ctx context.Context, prefix, suffix string) (first string, err error) {
	err = s.each("find name", func(p *postgres.Store) error {
		name, err := p.FirstName(ctx, prefix, suffix)
		if name != "" && (first == "" || name < first) {
			first = name
		}
		return err
	})
	return first, err
}

// QuotaList implements mailstore.Inventory.
func (s *Store) QuotaList(ctx context.Context) (map[mailbox.AccountID]mailbox.Quota, error) {
	return fromAllShards(s, "list quotas", func(p *postgres.Store) (map[mailbox.AccountID]mailbox.Quota, error) {
		return p.QuotaList(ctx)
	})
}

// MailboxList implements mailstore.Inventory.
func (s *Store) MailboxList(ctx context.Context) (map[mailbox.AccountID][]mailstore.MailboxSummary, error) {
	const op = "list all mailboxes"
	return fromAllShards(s, op, func(p *postgres.Store) (map[mailbox.AccountID][]mailstore.MailboxSummary, error) {
		return p.MailboxList(ctx)
	})
}

// fromAllShards joins the results of all shards. It leaves out accounts that are on two shards, because
// only the directory knows which copy is in use.
func fromAllShards[T any](
	s *Store, op string, list func(*postgres.Store) (map[mailbox.AccountID]T, error),
) (map[mailbox.AccountID]T, error) {
	all := make(map[mailbox.AccountID]T)
	var moving []mailbox.AccountID
	for _, sh := range s.shards {
		some, err := ask(sh, op, list)
		if err != nil {
			return nil, err
		}
		for account, value := range some {
			if _, twice := all[account]; twice {
				moving = append(moving, account)
			}
			all[account] = value
		}
	}
	for _, account := range moving {
		delete(all, account)
	}
	return all, nil
}
