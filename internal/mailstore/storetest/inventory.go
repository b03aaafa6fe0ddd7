package storetest

import "github.com/starling-mail/starling/internal/mailstore"

// verifyInventory checks that the lists of all accounts agree with the answers for each account.
func (f *fixture) verifyInventory() {
	f.Helper()
	if f.done || f.Failed() {
		return
	}
	users, err := f.store.UserList(f.ctx)
	f.must(err)
	quotas, err := f.store.QuotaList(f.ctx)
	f.must(err)
	mailboxes, err := f.store.MailboxList(f.ctx)
	f.must(err)
	if quotas == nil && mailboxes == nil {
		return // the store leaves out all accounts
	}
	for _, u := range users {
		quota, err := f.store.Quota(f.ctx, u.Account)
		f.must(err)
		quota.Kept = f.keptUsage(u.Account)
		f.equal("quota in the list", quotas[u.Account], quota)

		infos, err := f.store.List(f.ctx, u.Account)
		f.must(err)
		var want []mailstore.MailboxSummary
		for _, b := range infos {
			if b.ID.IsZero() {
				continue
			}
			index, err := f.store.Index(f.ctx, b.ID)
			f.must(err)
			want = append(want, mailstore.MailboxSummary{
				ID:       b.ID,
				Name:     b.Name,
				Messages: int(b.Counts.Messages),
				NoIndex:  index.Version == 0,
			})
		}
		f.equal("mailboxes in the list", mailboxes[u.Account], want)
	}
}
