package storetest

import (
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// verifyQuotas checks that a recount confirms the recorded usage of every account, and that the
// usage of each shared quota is the sum of the usages of its accounts.
func (f *fixture) verifyQuotas() {
	f.Helper()
	if f.done || f.Failed() {
		return
	}
	users, err := f.store.UserList(f.ctx)
	f.must(err)
	usage := make([]mailbox.QuotaUsage, len(users))
	for i, u := range users {
		was, is, err := f.store.RecountQuota(f.ctx, u.Account, false)
		f.must(err)
		if was != is {
			f.Errorf("the recorded usage of %s is %+v, a recount finds %+v", u.Name, was, is)
		}
		usage[i] = is
	}
	list, err := f.store.SharedQuotaList(f.ctx)
	f.must(err)
	for _, q := range list {
		var sum mailbox.QuotaUsage
		accounts := int64(0)
		for i, u := range users {
			if q.Name == mailbox.DomainQuota(u.Name) || slices.Contains(q.Added, u.Name) {
				sum, accounts = sum.Add(usage[i]), accounts+1
			}
		}
		if q.Usage != sum || q.Accounts != accounts {
			f.Errorf("%s has the usage %+v of %d accounts, but %d accounts use %+v", q.Name, q.Usage, q.Accounts, accounts, sum)
		}
	}
}
