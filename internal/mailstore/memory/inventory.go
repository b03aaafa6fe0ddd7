package memory

import (
	"context"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/searchform"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// SearchUsers implements mailstore.Inventory.
func (s *Store) SearchUsers(ctx context.Context, search mailstore.UserSearch) (mailstore.UserMatches, error) {
	hasWords := func(name string) bool { return searchform.HasAll(name, search.Words) }
	ranking := mailstore.UserRanking{Limit: search.Limit}
	total := 0
	err := s.read(ctx, "SearchUsers", func(w *World) error {
		for _, a := range w.accounts {
			if !hasWords(a.user.Name) && !slices.ContainsFunc(a.user.Aliases, hasWords) {
				continue
			}
			m := mailstore.UserMatch{Name: a.user.Name}
			switch {
			case search.Order == mailstore.ByStorage:
				m.Rank = a.usage.Storage
			case search.Order == mailstore.ByLastLogin && !a.user.LastLogin.At.IsZero():
				m.Rank = a.user.LastLogin.At.Unix()
			}
			ranking.Add(m)
			total++
		}
		return nil
	})
	return mailstore.UserMatches{First: ranking.First(), Total: total}, err
}

// FirstName implements mailstore.Inventory.
func (s *Store) FirstName(ctx context.Context, prefix, suffix string) (first string, err error) {
	err = s.read(ctx, "FirstName", func(w *World) error {
		for name := range w.names {
			if strings.HasPrefix(name, prefix) && strings.HasSuffix(name, suffix) && (first == "" || name < first) {
				first = name
			}
		}
		return nil
	})
	return first, err
}

// QuotaList implements mailstore.Inventory. It leaves out all accounts: asking for each is as fast.
func (s *Store) QuotaList(context.Context) (map[mailbox.AccountID]mailbox.Quota, error) {
	return nil, nil
}

// MailboxList implements mailstore.Inventory, like QuotaList.
func (s *Store) MailboxList(context.Context) (map[mailbox.AccountID][]mailstore.MailboxSummary, error) {
	return nil, nil
}
