package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

// GetQuota returns a user's limits and usage.
type GetQuota struct {
	User string `json:"-"`
}

func (o GetQuota) do(ctx context.Context, s *Service) (mailbox.Quota, error) {
	u, err := s.user(ctx, o.User)
	if err != nil {
		return mailbox.Quota{}, err
	}
	return s.quotaOf(ctx, u.Account)
}

func (s *Service) quotaOf(ctx context.Context, account mailbox.AccountID) (mailbox.Quota, error) {
	q, err := s.Store.Quota(ctx, account)
	if err == nil {
		q.Kept, err = mailstore.KeptUsage(ctx, s.Store, account)
	}
	return q, err
}

// ListQuotas returns the limits and usage of all users, sorted by name.
type ListQuotas struct{}

// A UserQuota is a user's limits and usage.
type UserQuota struct {
	User   string              `json:"user"`
	Limits mailbox.QuotaLimits `json:"limits"`
	Usage  mailbox.QuotaUsage  `json:"usage,omitzero"`
	Kept   mailbox.QuotaUsage  `json:"kept,omitzero"`
	Own    bool                `json:"own,omitempty"`
	Domain bool                `json:"domain,omitempty"`
}

// NewUserQuota returns q under the name of its user.
func NewUserQuota(user string, q mailbox.Quota) UserQuota {
	return UserQuota{User: user, Limits: q.Limits, Usage: q.Usage, Kept: q.Kept, Own: q.Own, Domain: q.Domain}
}

func (ListQuotas) do(ctx context.Context, s *Service) ([]UserQuota, error) {
	users, err := s.Store.UserList(ctx)
	if err != nil {
		return nil, err
	}
	quotas, err := s.Store.QuotaList(ctx)
	if err != nil {
		return nil, err
	}
	list := make([]UserQuota, 0, len(users))
	for _, u := range users {
		q, listed := quotas[u.Account]
		if !listed {
			q, err = s.quotaOf(ctx, u.Account)
			if mailbox.KindOf(err) == mailbox.NonExistent {
				continue // removed meanwhile
			}
			if err != nil {
				return nil, err
			}
		}
		list = append(list, NewUserQuota(u.Name, q))
	}
	return list, nil
}

// SetQuota sets a user's own limits.
type SetQuota struct {
	User   string               `json:"-"`
	Limits *mailbox.QuotaLimits `json:"limits"` // nil: the default limits apply to the user
	// Changes, if set, counts instead of Limits.
	// Its limits may be KeepLimit, so that two changes at the same time do not undo each other.
	Changes *mailbox.QuotaLimits `json:"changes,omitempty"`
}

func (o SetQuota) do(ctx context.Context, s *Service) (None, error) {
	u, err := s.userWithMail(ctx, o.User)
	if err != nil {
		return None{}, err
	}
	return None{}, s.Store.SetQuota(ctx, u.Account, cmp.Or(o.Changes, o.Limits))
}

// Recount counts the mail of the given users, or of all users if the list is empty, and reports the
// result for each user, at the end the summary.
type Recount struct {
	Users  []string `json:"users"`
	Repair bool     `json:"mend"` // correct wrong counts
}

// A Recounted is the result of a Recount for one user, or the summary.
type Recounted struct {
	User    string             `json:"user"`
	Was, Is mailbox.QuotaUsage `json:",omitzero"`
	Err     *errorBody         `json:"error,omitempty"`
	Summary *quota.Summary     `json:"summary,omitempty"`
}

func (o Recount) each(ctx context.Context, s *Service, report func(Recounted)) error {
	users, err := s.users(ctx, o.Users)
	if err != nil {
		return err
	}
	sum, err := quota.Recount(ctx, s.Store, users, o.Repair, func(r quota.Recounted) {
		report(Recounted{User: r.User, Was: r.Was, Is: r.Is, Err: bodyOf(r.Err)})
	})
	report(Recounted{Summary: &sum})
	return err
}

// sharedName returns the normalised name of a shared quota. The rules are the same as for the
// domain in a user name.
func (s *Service) sharedName(name string) (string, error) {
	if err := mailbox.CheckSharedQuota(name); err != nil {
		return "", err
	}
	user, err := s.Names.Normalize("x" + name)
	return mailbox.DomainQuota(user), err
}

// ListSharedQuotas returns all shared quotas, sorted by name.
type ListSharedQuotas struct{}

func (ListSharedQuotas) do(ctx context.Context, s *Service) ([]mailbox.SharedQuota, error) {
	return s.Store.SharedQuotaList(ctx)
}

// SetSharedQuota changes a shared quota, or creates it. The name need not be normalised.
type SetSharedQuota struct {
	Name string `json:"-"`
	SharedQuotaChange
	// Changes and EachChanges count instead of Limits and Each, as in SetQuota.
	Changes     *mailbox.QuotaLimits `json:"changes,omitempty"`
	EachChanges *mailbox.QuotaLimits `json:"each_changes,omitempty"`
}

// A SharedQuotaChange is a mailbox.SharedQuotaChange that names users instead of accounts.
type SharedQuotaChange struct {
	Limits      *mailbox.QuotaLimits `json:"limits,omitempty"`
	Each        *mailbox.QuotaLimits `json:"each,omitempty"`
	DefaultEach bool                 `json:"default_each,omitempty"`
	Add         []string             `json:"add,omitempty"`
	Remove      []string             `json:"remove,omitempty"`
}

func (o SetSharedQuota) do(ctx context.Context, s *Service) (None, error) {
	name, err := s.sharedName(o.Name)
	if err != nil {
		return None{}, err
	}
	change := mailbox.SharedQuotaChange{
		Limits:      cmp.Or(o.Changes, o.Limits),
		Each:        cmp.Or(o.EachChanges, o.Each),
		DefaultEach: o.DefaultEach,
	}
	if change.Add, err = s.accounts(ctx, o.Add); err != nil {
		return None{}, err
	}
	if change.Remove, err = s.accounts(ctx, o.Remove); err != nil {
		return None{}, err
	}
	return None{}, s.Store.SetSharedQuota(ctx, name, change)
}

// RemoveSharedQuota removes a shared quota. The name need not be normalised.
type RemoveSharedQuota struct {
	Name string `json:"-"`
}

func (o RemoveSharedQuota) do(ctx context.Context, s *Service) (None, error) {
	name, err := s.sharedName(o.Name)
	if err != nil {
		return None{}, err
	}
	return None{}, s.Store.RemoveSharedQuota(ctx, name)
}

// copyDomainQuota gives the shared quota of one domain to another domain that has none.
func (s *Service) copyDomainQuota(ctx context.Context, from, to string) error {
	from, err := s.sharedName(from)
	if err != nil {
		return err
	}
	if to, err = s.sharedName(to); err != nil {
		return err
	}
	list, err := s.Store.SharedQuotaList(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(list, func(q mailbox.SharedQuota) bool { return q.Name == from })
	if i < 0 || slices.ContainsFunc(list, func(q mailbox.SharedQuota) bool { return q.Name == to }) {
		return nil
	}
	old := list[i]
	c := mailbox.SharedQuotaChange{Limits: &old.Limits, Each: old.Each}
	if c.Add, err = s.accounts(ctx, old.Added); err != nil {
		return err
	}
	return s.Store.SetSharedQuota(ctx, to, c)
}
