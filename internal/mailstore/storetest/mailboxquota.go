package storetest

import (
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// testMailboxQuota fills accounts with mailboxes up to their limit of 3 (RFC 9208 §5.3). Further
// mailboxes must be refused.
func testMailboxQuota(f *fixture) {
	a := f.account()
	number := func(want int64) {
		f.Helper()
		q, err := f.store.Quota(f.ctx, a)
		f.must(err)
		f.equal("mailboxes", q.Usage.Mailboxes, want)
		q, _, err = f.store.AllQuotas(f.ctx, a)
		f.must(err)
		f.equal("mailboxes among all quotas", q.Usage.Mailboxes, want)
	}
	refused := func(name string) {
		f.Helper()
		_, err := f.store.Create(f.ctx, a, name, nil)
		f.kind(err, mailbox.OverQuota)
	}
	f.create(a, "one")
	f.create(a, "two")
	number(3)
	refused("three")
	// Renaming INBOX creates a mailbox for its messages, which exceeds the limit. Renaming any
	// other mailbox creates none.
	f.kind(f.store.Rename(f.ctx, a, mailbox.Inbox, "old"), mailbox.OverQuota)
	f.must(f.store.Rename(f.ctx, a, "two", "three"))
	f.must(f.store.Delete(f.ctx, a, "one"))
	f.must(f.store.Rename(f.ctx, a, mailbox.Inbox, "old"))
	number(3)
	refused("four")

	f.must(f.store.SetQuota(f.ctx, a, &mailbox.QuotaLimits{Storage: -1, Messages: -1, Mailboxes: 4}))
	f.create(a, "four")
	refused("five")
	f.must(f.store.SetQuota(f.ctx, a, &mailbox.QuotaLimits{Storage: -1, Messages: -1}))
	f.create(a, "five")
	f.must(f.store.SetQuota(f.ctx, a, nil))
	refused("six")
	number(5)
	f.add(f.lookup(a, mailbox.Inbox).ID) // the limit on mailboxes does not stop new messages

	_, err := f.store.AddUser(f.ctx, mailbox.User{Name: "many"}, []mailstore.NewMailbox{{Name: "1"}, {Name: "2"}, {Name: "3"}})
	f.kind(err, mailbox.OverQuota)
	_, err = f.store.User(f.ctx, "many")
	f.kind(err, mailbox.NonExistent)
}
