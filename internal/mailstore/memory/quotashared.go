package memory

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

type sharedQuota struct {
	limits    mailbox.QuotaLimits
	each      *mailbox.QuotaLimits
	added     map[mailbox.AccountID]bool
	committed mailbox.QuotaUsage // usage after the last write; semantics.Warnings compares the next one with it
}

// sharedBy returns the names of the shared quotas that apply to an account, sorted.
func (w *World) sharedBy(a *account) (names []string) {
	for name, q := range w.shared {
		if name == mailbox.DomainQuota(a.user.Name) || q.added[a.user.Account] {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// total returns the usage of all accounts in a shared quota, and the number of these accounts.
func (w *World) total(name string) (u mailbox.QuotaUsage, accounts int64) {
	for _, a := range w.accounts {
		if slices.Contains(w.sharedBy(a), name) {
			u = u.Add(a.used())
			accounts++
		}
	}
	return u, accounts
}

// fitsShared returns an error of kind OverQuota if a shared quota of the account has no room for
// the additional usage.
func (a *account) fitsShared(t *tx, add mailbox.QuotaUsage) error {
	for _, name := range t.w.sharedBy(a) {
		if used, _ := t.w.total(name); !t.w.shared[name].limits.Fits(used, add) {
			return semantics.OverShared(t.op, name)
		}
	}
	return nil
}

// warnShared emits a warning for each threshold that the shared quotas of an account have reached.
func (t *tx) warnShared(a *account, thresholds []int) {
	for _, name := range t.w.sharedBy(a) {
		q := t.w.shared[name]
		used, _ := t.w.total(name)
		was := mailbox.Quota{Limits: q.limits, Usage: q.committed}
		q.committed = used
		for _, w := range semantics.Warnings(was, mailbox.Quota{Limits: q.limits, Usage: used}, thresholds) {
			w.Root = name
			t.emit(mailbox.Event{Kind: mailbox.EventQuotaWarning, Account: a.user.Account, Warning: w})
		}
	}
}

func (w *World) sharedQuota(name string) mailbox.SharedQuota {
	q := w.shared[name]
	out := mailbox.SharedQuota{Name: name, Limits: q.limits}
	if q.each != nil {
		each := *q.each
		out.Each = &each
	}
	out.Usage, out.Accounts = w.total(name)
	return out
}

// SharedQuotaList implements mailstore.Quotas.
func (s *Store) SharedQuotaList(ctx context.Context) (list []mailbox.SharedQuota, err error) {
	err = s.read(ctx, "SharedQuotaList", func(w *World) error {
		for _, name := range slices.Sorted(maps.Keys(w.shared)) {
			q := w.sharedQuota(name)
			for id := range w.shared[name].added {
				if a := w.accounts[id]; a != nil {
					q.Added = append(q.Added, a.user.Name)
				}
			}
			slices.Sort(q.Added)
			list = append(list, q)
		}
		return nil
	})
	return list, err
}

// sharedQuotasOf returns the shared quotas of an account, sorted by name.
func (s *Store) sharedQuotasOf(ctx context.Context, id mailbox.AccountID) (list []mailbox.SharedQuota, err error) {
	err = s.readAccount(ctx, "AllQuotas", id, func(w *World, a *account) error {
		for _, name := range w.sharedBy(a) {
			list = append(list, w.sharedQuota(name))
		}
		return nil
	})
	return list, err
}

// SetSharedQuota implements mailstore.Quotas.
func (s *Store) SetSharedQuota(ctx context.Context, name string, c mailbox.SharedQuotaChange) error {
	if err := mailbox.CheckSharedQuota(name); err != nil {
		return err
	}
	return s.write(ctx, "SetSharedQuota", func(t *tx) error {
		for _, id := range slices.Concat(c.Add, c.Remove) {
			if _, err := t.w.account(t.op, id); err != nil {
				return err
			}
		}
		if t.w.shared == nil {
			t.w.shared = make(map[string]*sharedQuota)
		}
		q := t.w.shared[name]
		if q == nil {
			q = &sharedQuota{limits: mailbox.Unlimited, added: make(map[mailbox.AccountID]bool)}
			t.w.shared[name] = q
		}
		if c.Limits != nil {
			q.limits = c.Limits.Over(q.limits).Normal()
		}
		if c.Each != nil {
			each := c.Each.Over(*cmp.Or(q.each, &mailbox.Unlimited)).Normal()
			q.each = &each
		} else if c.DefaultEach {
			q.each = nil
		}
		for _, id := range c.Add {
			if mailbox.DomainQuota(t.w.accounts[id].user.Name) != name {
				q.added[id] = true
			}
		}
		for _, id := range c.Remove {
			delete(q.added, id)
		}
		q.committed, _ = t.w.total(name)
		return nil
	})
}

// RemoveSharedQuota implements mailstore.Quotas.
func (s *Store) RemoveSharedQuota(ctx context.Context, name string) error {
	return s.write(ctx, "RemoveSharedQuota", func(t *tx) error {
		if t.w.shared[name] == nil {
			return refuse(mailbox.NonExistent, t.op, "no such shared quota")
		}
		delete(t.w.shared, name)
		return nil
	})
}
