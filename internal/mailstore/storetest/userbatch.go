package storetest

import (
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// testWriteUsers adds and changes several users in one call.
func testWriteUsers(f *fixture) {
	ada, err := f.store.AddUser(f.ctx, mailbox.User{Name: "ada", Password: "old", Aliases: []string{"a"}}, nil)
	f.must(err)
	own := mailbox.QuotaLimits{Storage: 7, Messages: -1}
	list := []mailbox.UserWrite{
		{
			Name:   "bob",
			New:    true,
			Change: mailbox.UserChange{Password: new("hash"), Aliases: &[]string{"b2", "b1"}, Admin: new(true)},
			Quota:  &own,
		},
		{Account: ada.Account, Change: mailbox.UserChange{Password: new("new"), Disabled: new(true)}, Quota: &own},
		{Name: "eve", New: true},
	}
	boxes := []mailstore.NewMailbox{{Name: "Sent"}}
	f.must(f.store.WriteUsers(f.ctx, list, boxes))
	ada.Password, ada.Disabled = "new", true
	got, err := f.store.User(f.ctx, "ada")
	f.must(err)
	f.equal("changed", got, ada)
	bob, err := f.store.User(f.ctx, "b1")
	f.must(err)
	f.equal("added", bob, mailbox.User{
		Name:     "bob",
		Account:  bob.Account,
		Password: "hash",
		Aliases:  []string{"b1", "b2"},
		Admin:    true,
		Created:  bob.Created,
	})
	f.equal("mailboxes", f.names(bob.Account), []string{"INBOX", "Sent"})
	eve, err := f.store.User(f.ctx, "eve")
	f.must(err)
	for u, want := range map[mailbox.AccountID]bool{ada.Account: true, bob.Account: true, eve.Account: false} {
		if q := f.quota(u); q.Own != want || want && q.Limits != own.Normal() {
			f.Errorf("quota %+v", q)
		}
	}

	one := []mailbox.UserWrite{{Name: "kim", New: true}}
	for kind, wrong := range refusedWrites {
		f.kind(f.store.WriteUsers(f.ctx, append(one, wrong), boxes), kind)
		one[0].Name += "2" // some stores have added the user
	}
}

// refusedWrites fail after testWriteUsers and in testWriteNone, with errors of these kinds.
var refusedWrites = map[mailbox.Kind]mailbox.UserWrite{
	mailbox.AlreadyExists: {Name: "b2", New: true},
	mailbox.NonExistent:   {Account: mailbox.AccountID{7}, Change: mailbox.UserChange{Admin: new(true)}},
}

// testWriteNone: if one of several writes fails, the others have no effect either.
func testWriteNone(f *fixture) {
	_, err := f.store.AddUser(f.ctx, mailbox.User{Name: "bob", Aliases: []string{"b1", "b2"}}, nil)
	f.must(err)
	for kind, wrong := range refusedWrites {
		f.kind(f.store.WriteUsers(f.ctx, []mailbox.UserWrite{{Name: "kim", New: true}, wrong}, nil), kind)
		_, err = f.store.User(f.ctx, "kim")
		f.kind(err, mailbox.NonExistent)
	}
}
