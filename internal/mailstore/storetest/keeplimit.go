package storetest

import "github.com/starling-mail/starling/mailbox"

// testKeepLimit: a change of one limit leaves the others as they are.
func testKeepLimit(f *fixture) {
	const keep = mailbox.KeepLimit
	alice, _ := f.user("alice")
	for _, step := range [][2]mailbox.QuotaLimits{
		{{Storage: 1000, Messages: keep, Mailboxes: keep}, {Storage: 1000, Messages: -1}},
		{{Storage: keep, Messages: 7, Mailboxes: 5}, {Storage: 1000, Messages: 7, Mailboxes: 5}},
		{{Storage: -1, Messages: keep, Mailboxes: keep}, {Storage: -1, Messages: 7, Mailboxes: 5}},
	} {
		change, want := &step[0], step[1]
		f.must(f.store.SetQuota(f.ctx, alice, change))
		f.equal("own limits", f.quota(alice).Limits, want)
		f.setShared("@family", mailbox.SharedQuotaChange{Limits: change, Each: change})
		list, err := f.store.SharedQuotaList(f.ctx)
		f.must(err)
		f.equal("shared limits", []mailbox.QuotaLimits{list[0].Limits, *list[0].Each}, []mailbox.QuotaLimits{want, want})
	}
}
