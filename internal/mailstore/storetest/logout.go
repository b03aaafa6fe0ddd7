package storetest

import (
	"github.com/starling-mail/starling/mailbox"
)

// testLogOut checks which changes of a user publish an event that ends the user's open connections.
func testLogOut(f *fixture) {
	u, err := f.store.AddUser(f.ctx, mailbox.User{Name: "ada"}, nil)
	f.must(err)
	told := func(what string, want bool, change func() error) {
		f.Helper()
		n := f.told.count()
		f.must(change())
		for _, e := range f.told.all()[n:] {
			if e.Kind == mailbox.EventCredentialsChanged {
				f.equal("event after "+what, e, mailbox.UserChanged(&u, want))
				return
			}
		}
		f.Errorf("no event after %s", what)
	}
	for what, c := range map[string]struct {
		logOut bool
		mailbox.UserChange
	}{
		"a new password": {true, mailbox.UserChange{Password: new("other")}},
		"disabling":      {true, mailbox.UserChange{Disabled: new(true)}},
		"enabling":       {false, mailbox.UserChange{Disabled: new(false)}},
		"a new alias":    {false, mailbox.UserChange{Aliases: &[]string{"alias"}}},
		"new rights":     {false, mailbox.UserChange{Admin: new(true)}},
	} {
		told(what, c.logOut, func() error { return f.store.UpdateUser(f.ctx, f.accountNamed("ada"), c.UserChange) })
	}
	told("removing", true, func() error { return f.store.RemoveUser(f.ctx, f.accountNamed("ada"), nil) })
	f.maintain()
}
