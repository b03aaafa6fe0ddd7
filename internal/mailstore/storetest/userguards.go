package storetest

import (
	"errors"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// testUserPages: a page has whole users in the order of their bytes, and aliases do not count.
func testUserPages(f *fixture) {
	var all []mailbox.User
	for _, u := range []mailbox.User{
		{Name: "a-z@b.example", Aliases: []string{"x@a.example", "y@a.example"}},
		{Name: "a@a.example"},
		{Name: "b"},
		{Name: "b@sub.a.example"},
		{Name: "é@a.example"},
	} {
		added, err := f.store.AddUser(f.ctx, u, nil)
		f.must(err)
		all = append(all, added)
	}
	for r, want := range map[mailstore.UserRange][]mailbox.User{
		{Limit: 9}:                                   all,
		{Limit: 2}:                                   all[:2],
		{Limit: 2, After: "a@a.example"}:             all[2:4],
		{Limit: 2, After: "c"}:                       all[4:],
		{Limit: 2, After: "é@a.example"}:             nil,
		{Limit: 2, Domain: "@a.example"}:             {all[1], all[4]},
		{Limit: 2, Domain: "@_.example"}:             nil,
		{Limit: 1, Domain: "@a.example", After: "b"}: all[4:],
	} {
		page, err := f.store.UserPage(f.ctx, r)
		f.must(err)
		f.equal("page after "+r.After+" in "+r.Domain, append([]mailbox.User(nil), page...), want)
	}
}

// testUserByAccount: an account keeps its user through a rename, and has none while it is removed.
func testUserByAccount(f *fixture) {
	ada, err := f.store.AddUser(f.ctx, mailbox.User{Name: "ada", Aliases: []string{"a", "b"}}, nil)
	f.must(err)
	f.must(f.store.UpdateUser(f.ctx, f.accountNamed("ada"), mailbox.UserChange{Name: new("eve")}))
	_, err = f.store.AddUser(f.ctx, mailbox.User{Name: "ada"}, nil)
	f.must(err)
	found, err := f.store.UserByAccount(f.ctx, ada.Account)
	f.must(err)
	ada.Name = "eve"
	f.equal("the renamed user", found, ada)

	f.must(f.store.RemoveUser(f.ctx, f.accountNamed("eve"), nil))
	for _, account := range []mailbox.AccountID{ada.Account, mailbox.NewAccountID(), {}} {
		_, err = f.store.UserByAccount(f.ctx, account)
		f.kind(err, mailbox.NonExistent)
	}
	count, err := f.store.UserCount(f.ctx)
	f.must(err)
	f.equal("the number of users", count, int64(1))
}

// testUserPreconditions: a change or a removal that is meant for a name's previous owner misses the next one.
func testUserPreconditions(f *fixture) {
	errOther := &mailbox.Error{Kind: mailbox.InUse, Op: "check user", Text: "another account"}
	only := func(account mailbox.AccountID) func(mailbox.User) error {
		return func(u mailbox.User) error {
			if u.Account != account {
				return errOther
			}
			return nil
		}
	}
	var first, second mailbox.User
	f.must(f.store.WriteUsers(f.ctx, []mailbox.UserWrite{{Name: "ada", New: true, Added: &first}}, nil))
	f.must(f.store.RemoveUser(f.ctx, f.accountNamed("ada"), only(first.Account)))
	f.kind(f.store.RemoveUser(f.ctx, f.accountNamed("ada"), only(first.Account)), mailbox.NonExistent)
	f.must(f.store.WriteUsers(f.ctx, []mailbox.UserWrite{{Name: "ada", New: true, Added: &second}}, nil))

	change := mailbox.UserChange{Password: new("late"), Aliases: &[]string{"sales"}, If: new(only(first.Account))}
	write := []mailbox.UserWrite{{Account: second.Account, Change: change, Quota: &mailbox.QuotaLimits{Storage: 5}}}
	for _, err := range []error{
		f.store.UpdateUser(f.ctx, f.accountNamed("ada"), change),
		f.store.WriteUsers(f.ctx, write, nil),
		f.store.RemoveUser(f.ctx, f.accountNamed("ada"), only(first.Account)),
	} {
		if !errors.Is(err, errOther) {
			f.Errorf("got %v, want the error of the precondition", err)
		}
	}
	got, err := f.store.User(f.ctx, "ada")
	f.must(err)
	f.equal("the next owner", got, second)
	q, err := f.store.Quota(f.ctx, second.Account)
	f.must(err)
	f.equal("own limits", q.Own, false)
	_, err = f.store.AddUser(f.ctx, mailbox.User{Name: "sales"}, nil)
	f.must(err)

	f.must(f.store.UpdateUser(f.ctx, f.accountNamed("ada"), mailbox.UserChange{Password: new("new"), If: new(only(second.Account))}))
	got, err = f.store.User(f.ctx, "ada")
	f.must(err)
	f.equal("password", got.Password, "new")
}

// accountNamed returns the account of the user with this name, which is no alias, or zero.
func (f *fixture) accountNamed(name string) mailbox.AccountID {
	u, err := f.store.User(f.ctx, name)
	if err != nil || u.Name != name {
		return mailbox.AccountID{}
	}
	return u.Account
}
