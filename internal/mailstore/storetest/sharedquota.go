package storetest

import (
	"bytes"
	"fmt"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// user adds a user and returns the account and its INBOX.
func (f *fixture) user(name string) (mailbox.AccountID, mailbox.ID) {
	f.Helper()
	u, err := f.store.AddUser(f.ctx, mailbox.User{Name: name}, nil)
	f.must(err)
	return u.Account, f.lookup(u.Account, mailbox.Inbox).ID
}

// try appends a message of size bytes.
func (f *fixture) try(box mailbox.ID, size int) error {
	f.Helper()
	d := f.receive(f.mail(size))
	defer d.Discard()
	_, err := f.store.Append(f.ctx, box, []mailstore.Incoming{{Draft: d}})
	return err
}

// testDomainLimits: a domain can have limits for each of its users. They apply instead of the
// default limits, but not to users with limits of their own.
func testDomainLimits(f *fixture) {
	before, _ := f.user("before@example.org")
	f.setShared("@example.org", mailbox.SharedQuotaChange{Each: &mailbox.QuotaLimits{Storage: 300, Messages: -1, Mailboxes: 1}})
	alice, inbox := f.user("alice@example.org")
	other, _ := f.user("alice@sub.example.org")
	none, _ := f.user("alice")
	for a, want := range map[mailbox.AccountID]string{
		before: "{300 -1 1} domain", alice: "{300 -1 1} domain", other: "{1000 5 3}", none: "{1000 5 3}",
	} {
		q := f.quota(a)
		got := fmt.Sprint(q.Limits)
		if q.Domain {
			got += " domain"
		}
		f.equal("limits", got, want)
	}
	f.must(f.try(inbox, 200))
	f.kind(f.try(inbox, 101), mailbox.OverQuota)
	_, err := f.store.Create(f.ctx, alice, "two", nil)
	f.kind(err, mailbox.OverQuota)

	f.must(f.store.SetQuota(f.ctx, alice, &mailbox.QuotaLimits{Storage: 400, Messages: -1}))
	q := f.quota(alice)
	f.equal("own limits", []any{q.Limits, q.Own, q.Domain}, []any{mailbox.QuotaLimits{Storage: 400, Messages: -1}, true, false})
	f.must(f.try(inbox, 101))
	f.must(f.store.SetQuota(f.ctx, alice, nil))
	f.setShared("@example.org", mailbox.SharedQuotaChange{DefaultEach: true})
	f.equal("limits", f.quota(alice).Limits, mailbox.QuotaLimits{Storage: 1000, Messages: 5, Mailboxes: 3})
	f.must(f.try(inbox, 500))
	f.kind(f.try(inbox, 500), mailbox.OverQuota)
}

func testSharedQuota(f *fixture) {
	alice, inbox := f.user("alice@example.org")
	f.must(f.try(inbox, 400))
	f.setShared("@example.org", mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: 1000, Messages: 6, Mailboxes: 5}})
	bob, second := f.user("bob@example.org")
	guest, third := f.user("guest")
	usage := func(name string, want string) {
		f.Helper()
		list, err := f.store.SharedQuotaList(f.ctx)
		f.must(err)
		for _, q := range list {
			if q.Name == name {
				f.equal("shared quota", fmt.Sprint(q.Usage, " of ", q.Limits, " by ", q.Accounts, " ", q.Added), want)
				return
			}
		}
		f.Errorf("%s is missing in %v", name, list)
	}
	usage("@example.org", "{400 1 2} of {1000 6 5} by 2 []")
	f.must(f.try(second, 600))
	f.kind(f.try(inbox, 1), mailbox.OverQuota)
	f.must(f.try(third, 5000)) // not in the domain
	usage("@example.org", "{1000 2 2} of {1000 6 5} by 2 []")

	// Room that one user frees can be used by another, to the last byte.
	f.expunge(inbox, span(1, 1))
	f.kind(f.try(second, 401), mailbox.OverQuota)
	f.must(f.try(second, 400))
	f.kind(f.try(second, 1), mailbox.OverQuota)

	// When a user is added to a shared quota, the user's existing mail counts.
	f.expunge(second, span(1, maxUID))
	f.setShared("@example.org", mailbox.SharedQuotaChange{Add: []mailbox.AccountID{guest, bob}})
	usage("@example.org", "{5000 1 3} of {1000 6 5} by 3 [guest]")
	f.kind(f.try(inbox, 1), mailbox.OverQuota)
	f.setShared("@example.org", mailbox.SharedQuotaChange{Remove: []mailbox.AccountID{guest, bob}})
	usage("@example.org", "{0 0 2} of {1000 6 5} by 2 []")

	// The numbers of messages and mailboxes are limited too.
	for range 3 {
		f.must(f.try(inbox, 1))
		f.must(f.try(second, 1))
	}
	f.kind(f.try(inbox, 1), mailbox.OverQuota)
	f.create(alice, "1")
	f.create(bob, "2")
	f.create(bob, "3")
	_, err := f.store.Create(f.ctx, alice, "4", nil)
	f.kind(err, mailbox.OverQuota)
	_, err = f.store.AddUser(f.ctx, mailbox.User{Name: "carol@example.org"}, nil)
	f.kind(err, mailbox.OverQuota)

	// Several shared quotas apply to one account at the same time.
	f.setShared("@example.org", mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: 1000, Messages: -1}})
	f.setShared("@family", mailbox.SharedQuotaChange{
		Limits: &mailbox.QuotaLimits{Storage: 5100, Messages: -1},
		Add:    []mailbox.AccountID{alice, guest},
	})
	_, list, err := f.store.AllQuotas(f.ctx, alice)
	f.must(err)
	names := ""
	for _, q := range list {
		names += fmt.Sprint(q.Name, q.Usage, q.Accounts, " ")
	}
	f.equal("quotas of one account", names, "@example.org{6 6 5} 2 @family{5003 4 3} 2 ")
	own, shared, err := f.store.AllQuotas(f.ctx, alice)
	f.must(err)
	alone, err := f.store.Quota(f.ctx, alice)
	f.must(err)
	alone.Kept = mailbox.QuotaUsage{}
	alone.Usage.Mailboxes = 0 // they have no limit
	f.equal("all quotas of one account", fmt.Sprint(own, shared), fmt.Sprint(alone, list))
	f.must(f.try(inbox, 97))
	f.kind(f.try(inbox, 1), mailbox.OverQuota)
	f.must(f.try(second, 897))
	f.kind(f.try(second, 1), mailbox.OverQuota)

	// A move needs no additional room. Removing a user frees the room of the user's mail.
	_, err = f.store.Move(f.ctx, inbox, f.lookup(alice, "1").ID, span(1, maxUID))
	f.must(err)
	f.must(f.store.RemoveUser(f.ctx, f.accountNamed("guest"), nil))
	f.must(f.store.RemoveUser(f.ctx, f.accountNamed("bob@example.org"), nil))
	f.must(f.try(inbox, 900))
	f.kind(f.try(inbox, 1), mailbox.OverQuota)
	usage("@family", "{1000 5 2} of {5100 -1 0} by 1 [alice@example.org]")
	f.must(f.store.RemoveSharedQuota(f.ctx, "@example.org"))
	f.must(f.try(inbox, 900))
	f.kind(f.store.RemoveSharedQuota(f.ctx, "@example.org"), mailbox.NonExistent)
	f.kind(f.store.SetSharedQuota(f.ctx, "example.org", mailbox.SharedQuotaChange{}), mailbox.Cannot)
	addUnknown := mailbox.SharedQuotaChange{Add: []mailbox.AccountID{mailbox.NewAccountID()}}
	f.kind(f.store.SetSharedQuota(f.ctx, "@x", addUnknown), mailbox.NonExistent)
}

// testSharedWriters lets 64 writers fill the shared quota of 16 users while these users delete mail.
// The usage must never exceed the limit, and must reach it to the last byte.
func testSharedWriters(f *fixture) {
	const limit = 60_000
	f.setShared("@example.org", mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: limit, Messages: -1}})
	var accounts []mailbox.AccountID
	var boxes []mailbox.ID
	for i := range 16 {
		a, inbox := f.user(fmt.Sprintf("u%d@example.org", i))
		accounts, boxes = append(accounts, a), append(boxes, inbox)
	}
	mail := f.mail(200)
	var writers sync.WaitGroup
	for w := range 64 {
		writers.Go(func() {
			box := boxes[w%len(boxes)]
			for i := 0; ; i++ {
				size := 100 + (w*7+i*13)%100
				d, err := f.store.Receive(f.ctx, bytes.NewReader(mail[:size]), 1<<20)
				if err != nil {
					f.Error(err)
					return
				}
				_, err = f.store.Append(f.ctx, box, []mailstore.Incoming{{Draft: d}})
				d.Discard()
				if mailbox.KindOf(err) == mailbox.OverQuota {
					return
				}
				if err != nil {
					f.Error(err)
					return
				}
				if i == 3 && w%8 == 0 {
					if _, err := f.store.UpdateFlags(f.ctx, box, span(1, 2), adding(imap.FlagDeleted)); err != nil {
						f.Error(err)
					}
					if _, err := f.store.Expunge(f.ctx, box, span(1, 2)); err != nil {
						f.Error(err)
					}
				}
			}
		})
	}
	writers.Wait()
	used := func() int64 {
		f.Helper()
		sum := int64(0)
		for _, a := range accounts {
			was, is, err := f.store.RecountQuota(f.ctx, a, false)
			f.must(err)
			f.equal("recount", was, is)
			sum += is.Storage
		}
		return sum
	}
	left := limit - used()
	if left < 0 || left >= 200 {
		f.Fatalf("%d bytes are left of %d", left, limit)
	}
	f.kind(f.try(boxes[3], int(left)+1), mailbox.OverQuota)
	if left > 0 {
		f.must(f.try(boxes[5], int(left)))
	}
	f.kind(f.try(boxes[7], 1), mailbox.OverQuota)
	f.equal("usage", used(), limit)
	_, list, err := f.store.AllQuotas(f.ctx, accounts[0])
	f.must(err)
	f.equal("usage together", list[0].Usage.Storage, limit)
}

func testSharedWarnings(f *fixture) {
	f.setShared("@example.org", mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: 1000, Messages: -1}})
	alice, inbox := f.user("alice@example.org")
	bob, second := f.user("bob@example.org")
	n := f.told.count()
	warned := func(a mailbox.AccountID, want string) {
		f.Helper()
		got := ""
		for _, e := range f.told.all()[n:] {
			if w := e.Warning; w != nil {
				got += fmt.Sprintf("%s %s %d%%", w.Root, w.Resource, w.Percent)
				f.equal("account", e.Account, a)
			}
		}
		n = f.told.count()
		f.equal("warnings", got, want)
	}
	f.must(f.try(inbox, 400))
	f.must(f.try(second, 399))
	warned(alice, "")
	f.must(f.try(inbox, 1))
	warned(alice, "@example.org STORAGE 80%")
	f.must(f.try(second, 149))
	warned(bob, "")
	f.must(f.try(second, 1))
	warned(bob, "@example.org STORAGE 95%")
}

// testTrashRoom: a user whose account is full can still copy mail to the trash, up to the
// additional room for the trash (QuotaPolicy.Trash).
func testTrashRoom(f *fixture) {
	a, inbox := f.inbox()
	trash := f.create(a, "Trash", imap.MailboxAttrTrash)
	other := f.create(a, "Other")
	for range 5 {
		f.must(f.try(inbox, 200))
	}
	f.kind(f.try(inbox, 1), mailbox.OverQuota)
	_, err := f.store.Copy(f.ctx, inbox, other.ID, span(1, 1))
	f.kind(err, mailbox.OverQuota)
	for uid := range imap.UID(5) {
		_, err = f.store.Copy(f.ctx, inbox, trash.ID, span(uid+1, uid+1))
		f.must(err)
		f.expunge(inbox, span(uid+1, uid+1))
	}
	f.must(f.try(trash.ID, 300))
	f.must(f.try(trash.ID, 200))
	f.kind(f.try(trash.ID, 1), mailbox.OverQuota)
	f.kind(f.try(inbox, 1), mailbox.OverQuota)
}

// testGrace: a delivered message may exceed the storage limit, but by no more than the 100 bytes of
// QuotaPolicy.Grace.
func testGrace(f *fixture) {
	_, inbox := f.inbox()
	deliver := func(size int) error {
		d := f.receive(f.mail(size))
		defer d.Discard()
		_, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d, Delivery: true}})
		return err
	}
	f.must(f.try(inbox, 900))
	f.kind(f.try(inbox, 101), mailbox.OverQuota)
	f.kind(deliver(201), mailbox.OverQuota)
	f.must(deliver(200))
	f.kind(deliver(1), mailbox.OverQuota)
	f.expunge(inbox, span(1, 1))
	for range 4 {
		f.must(deliver(1))
	}
	f.kind(deliver(1), mailbox.OverQuota) // there is no grace for the number of messages
}

// setShared changes a shared quota, which must succeed.
func (f *fixture) setShared(name string, c mailbox.SharedQuotaChange) {
	f.Helper()
	f.must(f.store.SetSharedQuota(f.ctx, name, c))
}
