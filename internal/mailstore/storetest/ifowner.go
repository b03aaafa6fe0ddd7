package storetest

import (
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// testIfOwner appends before and after each change of the owner.
func testIfOwner(f *fixture) {
	for name, c := range map[string]struct {
		change mailbox.UserChange
		holds  bool
	}{
		"password": {mailbox.UserChange{Password: new("other")}, false},
		"locked":   {mailbox.UserChange{Locked: new(true)}, false},
		"disabled": {mailbox.UserChange{Disabled: new(true)}, false},
		"renamed":  {mailbox.UserChange{Name: new("other")}, false},
		"alias":    {mailbox.UserChange{Aliases: &[]string{"second"}}, true},
	} {
		u, err := f.store.AddUser(f.ctx, mailbox.User{Name: name, Password: "hash"}, nil)
		f.must(err)
		inbox, err := f.store.Lookup(f.ctx, u.Account, mailbox.Inbox)
		f.must(err)
		draft := f.receive([]byte("Subject: x\r\n\r\ny\r\n"))
		add := func(owner *mailstore.OwnerLogin) error {
			_, err := f.store.Append(f.ctx, inbox.ID, []mailstore.Incoming{{Draft: draft, IfOwner: owner}})
			return err
		}
		owner := &mailstore.OwnerLogin{Name: name, Password: "hash"}
		f.must(add(owner))
		f.must(add(owner)) // now the store may remember the mailbox

		f.must(f.store.UpdateUser(f.ctx, f.accountNamed(name), c.change))
		err = add(owner)
		if !c.holds {
			f.kind(err, mailbox.NoPerm)
			err = add(nil) // the draft is still valid
		}
		f.must(err)
		inbox, err = f.store.Lookup(f.ctx, u.Account, mailbox.Inbox)
		f.must(err)
		f.equal("messages after the change "+name, int(inbox.Counts.Messages), 3)
	}
}
