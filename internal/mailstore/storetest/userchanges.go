package storetest

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// testAppPasswords adds, uses and removes app passwords, also at the same time. One of them is added
// twice.
func testAppPasswords(f *fixture) {
	u, err := f.store.AddUser(f.ctx, mailbox.User{Name: "ada", Password: "hash"}, nil)
	f.must(err)
	at := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	phone := mailbox.AppPassword{
		Name:      "Phone",
		Hash:      "1",
		Protocols: []string{"imap"},
		From:      []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")},
		Created:   at,
	}
	var adding sync.WaitGroup
	for _, p := range []mailbox.AppPassword{phone, phone, {Name: "Printer", Hash: "2", Created: at}} {
		adding.Go(func() {
			if err := f.store.UpdateUser(f.ctx, f.accountNamed("ada"), mailbox.UserChange{AddAppPassword: &p}); err != nil {
				f.Error(err)
			}
		})
	}
	adding.Wait()
	n := f.told.count()
	address := netip.MustParseAddr("192.0.2.7")
	use := mailbox.AppPasswordUse{Hash: "1", At: at.Add(time.Hour), Address: address}
	f.must(f.store.UpdateUser(f.ctx, f.accountNamed("ada"), mailbox.UserChange{UseAppPassword: &use}))
	f.equal("events after a use", f.told.count(), n)
	f.must(f.store.UpdateUser(f.ctx, f.accountNamed("ada"), mailbox.UserChange{RemoveAppPassword: new("Printer")}))
	f.equal("the event after a removal", f.told.all()[n:], []mailbox.Event{mailbox.UserChanged(&u, true)})
	phone.Used, phone.Address = at.Add(time.Hour), address
	u.AppPasswords = []mailbox.AppPassword{phone}
	got, err := f.store.User(f.ctx, "ada")
	f.must(err)
	f.equal("user", got, u)
	f.must(f.store.UpdateUser(f.ctx, f.accountNamed("ada"), mailbox.UserChange{RemoveAppPassword: new("Phone")}))
	u.AppPasswords = nil
	users, err := f.store.UserList(f.ctx)
	f.must(err)
	f.equal("users", users, []mailbox.User{u})
}

// testConsoleLogins: logins to the console are added and ended at the same time, without events.
func testConsoleLogins(f *fixture) {
	_, err := f.store.AddUser(f.ctx, mailbox.User{Name: "ada"}, nil)
	f.must(err)
	n := f.told.count()
	at := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	change := func(c func(old []mailbox.ConsoleLogin) []mailbox.ConsoleLogin) {
		if err := f.store.UpdateUser(f.ctx, f.accountNamed("ada"), mailbox.UserChange{ConsoleLogins: &c}); err != nil {
			f.Error(err)
		}
	}
	var changes sync.WaitGroup
	for _, key := range []string{"1", "2", "3"} {
		changes.Go(func() {
			change(func(old []mailbox.ConsoleLogin) []mailbox.ConsoleLogin {
				return append(slices.Clip(old), mailbox.ConsoleLogin{Key: key, Began: at, Used: at.Add(time.Hour)})
			})
		})
	}
	changes.Wait()
	change(func(old []mailbox.ConsoleLogin) []mailbox.ConsoleLogin {
		return slices.DeleteFunc(slices.Clone(old), func(l mailbox.ConsoleLogin) bool { return l.Key != "2" })
	})
	f.equal("events", f.told.count(), n)
	u, err := f.store.User(f.ctx, "ada")
	f.must(err)
	f.equal("logins", u.ConsoleLogins, []mailbox.ConsoleLogin{{Key: "2", Began: at, Used: at.Add(time.Hour)}})
	f.must(f.store.UpdateUser(f.ctx, f.accountNamed("ada"), mailbox.UserChange{Disabled: new(true)}))
	u, err = f.store.User(f.ctx, "ada")
	f.must(err)
	f.equal("logins of a disabled user", len(u.ConsoleLogins), 0)
}

// testLastLogins: an earlier login never replaces a later one, and a login causes no event.
func testLastLogins(f *fixture) {
	for _, name := range []string{"ada", "bob", "eve"} {
		_, err := f.store.AddUser(f.ctx, mailbox.User{Name: name}, nil)
		f.must(err)
	}
	n := f.told.count()
	at := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	ada := mailbox.LastLogin{At: at, Protocol: "imap", Address: netip.MustParseAddr("2001:db8::1")}
	bob := mailbox.LastLogin{At: at.Add(time.Hour), Protocol: "smtp"}
	f.must(f.store.RecordLogins(f.ctx, map[string]mailbox.LastLogin{"ada": ada, "bob": bob, "nobody": ada}))
	f.must(f.store.RecordLogins(f.ctx, map[string]mailbox.LastLogin{"ada": {At: at.Add(-time.Hour), Protocol: "smtp"}}))
	f.must(f.store.UpdateUser(f.ctx, f.accountNamed("bob"), mailbox.UserChange{Admin: new(true)}))
	f.equal("events", f.told.count(), n+1)
	users, err := f.store.UserList(f.ctx)
	f.must(err)
	recorded := []mailbox.LastLogin{users[0].LastLogin, users[1].LastLogin, users[2].LastLogin}
	f.equal("last logins", recorded, []mailbox.LastLogin{ada, bob, {}})
	f.must(f.store.RemoveUser(f.ctx, f.accountNamed("ada"), nil))
	back, err := f.store.RestoreUser(f.ctx, users[0].Account, "ada")
	f.must(err)
	f.equal("last login after a restore", back.LastLogin, ada)
}

// testRenameUser: a renamed user keeps the account with its mail and limits, and changes from the
// shared quota of the old domain to that of the new one.
func testRenameUser(f *fixture) {
	u, err := f.store.AddUser(f.ctx, mailbox.User{Name: "ada@old.example", Aliases: []string{"ada@new.example", "alias"}}, nil)
	f.must(err)
	_, err = f.store.AddUser(f.ctx, mailbox.User{Name: "bob@new.example"}, nil)
	f.must(err)
	f.fill(f.lookup(u.Account, mailbox.Inbox).ID, 2)
	f.setShared("@old.example", mailbox.SharedQuotaChange{Each: &mailbox.QuotaLimits{Storage: 1 << 20, Messages: -1}})
	f.setShared("@new.example", mailbox.SharedQuotaChange{Each: &mailbox.QuotaLimits{Storage: 2 << 20, Messages: -1}})
	f.setShared("@family", mailbox.SharedQuotaChange{Add: []mailbox.AccountID{u.Account}})
	for _, taken := range []string{"bob@new.example", ""} {
		if err := f.store.UpdateUser(f.ctx, u.Account, mailbox.UserChange{Name: &taken}); err == nil {
			f.Errorf("the user got the name %q", taken)
		}
	}
	f.kind(f.store.UpdateUser(f.ctx, f.accountNamed("alias"), mailbox.UserChange{Name: new("other")}), mailbox.NonExistent)
	n := f.told.count()
	f.must(f.store.UpdateUser(f.ctx, u.Account, mailbox.UserChange{Name: new("ada@new.example")}))
	f.equal("events", f.told.all()[n:], []mailbox.Event{{
		Kind:    mailbox.EventCredentialsChanged,
		Account: u.Account,
		Name:    "ada@new.example",
		OldName: "ada@old.example",
		User:    u.Account,
	}})
	u.Name, u.Aliases = "ada@new.example", []string{"alias"}
	for _, name := range []string{"ada@new.example", "alias"} {
		got, err := f.store.User(f.ctx, name)
		f.must(err)
		f.equal(name, got, u)
	}
	_, err = f.store.User(f.ctx, "ada@old.example")
	f.kind(err, mailbox.NonExistent)
	f.equal("messages", f.quota(u.Account).Usage.Messages, 2)
	f.equal("storage limit", f.quota(u.Account).Limits.Storage, 2<<20)
	f.equal("shared quotas", sharedUsers(f), map[string]int64{"@family": 1, "@new.example": 2, "@old.example": 0})
	// The old name becomes an alias.
	f.must(f.store.UpdateUser(f.ctx, u.Account, mailbox.UserChange{Name: new("ada"), Aliases: &[]string{"ada", u.Name}}))
	got, err := f.store.User(f.ctx, "ada@new.example")
	f.must(err)
	f.equal("names", append(got.Aliases, got.Name), []string{"ada@new.example", "ada"})
	f.equal("storage limit", f.quota(u.Account).Limits.Storage, -1)
	f.equal("shared quotas", sharedUsers(f), map[string]int64{"@family": 1, "@new.example": 1, "@old.example": 0})
}

// sharedUsers returns the number of accounts of each shared quota.
func sharedUsers(f *fixture) map[string]int64 {
	list, err := f.store.SharedQuotaList(f.ctx)
	f.must(err)
	users := make(map[string]int64)
	for _, q := range list {
		users[q.Name] = q.Accounts
	}
	return users
}

// testRestoreUser: a removed account is invisible, and comes back unchanged.
func testRestoreUser(f *fixture) {
	ada := mailbox.User{Name: "ada@example.org", Password: "hash", Aliases: []string{"a", "b"}, Admin: true}
	u, err := f.store.AddUser(f.ctx, ada, []mailstore.NewMailbox{{Name: "Sent"}})
	f.must(err)
	inbox := f.lookup(u.Account, mailbox.Inbox).ID
	f.fill(inbox, 3)
	f.expunge(inbox, span(2, 2))
	f.setShared("@example.org", mailbox.SharedQuotaChange{})
	f.setShared("@family", mailbox.SharedQuotaChange{Add: []mailbox.AccountID{u.Account}})
	before, list, usage := f.snapshot(inbox), f.names(u.Account), f.quota(u.Account)

	f.must(f.store.RemoveUser(f.ctx, u.Account, nil))
	f.maintain()
	_, err = f.store.Snapshot(f.ctx, inbox)
	f.kind(err, mailbox.NonExistent)
	_, err = f.store.Quota(f.ctx, u.Account)
	f.kind(err, mailbox.NonExistent)
	d := f.receive(f.mail(100))
	defer d.Discard()
	_, err = f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d}})
	f.kind(err, mailbox.NonExistent)
	_, err = f.store.UpdateFlags(f.ctx, inbox, span(1, 1), adding(imap.FlagSeen))
	f.kind(err, mailbox.NonExistent)
	f.equal("shared quotas", sharedUsers(f), map[string]int64{"@family": 0, "@example.org": 0})
	other, err := f.store.AddUser(f.ctx, mailbox.User{Name: u.Name, Aliases: []string{"b"}}, nil) // both names are free
	f.must(err)
	f.add(f.lookup(other.Account, mailbox.Inbox).ID)

	f.check()
	removed, err := f.store.RemovedUserList(f.ctx)
	f.must(err)
	if len(removed) != 1 {
		f.Fatalf("removed users: %+v", removed)
	}
	r := removed[0]
	if r.Until.Sub(r.Removed) != time.Hour || time.Since(r.Removed) > time.Minute || r.Usage.Messages != 2 {
		f.Fatalf("removed users: %+v", removed)
	}
	f.equal("removed user", removed[0].User, u)
	_, err = f.store.RestoreUser(f.ctx, u.Account, u.Name)
	f.kind(err, mailbox.AlreadyExists)
	back, err := f.store.RestoreUser(f.ctx, u.Account, "ada2@example.org")
	f.must(err)
	u.Name, u.Aliases = "ada2@example.org", []string{"a"}
	f.equal("restored user", back, u)
	got, err := f.store.User(f.ctx, "a")
	f.must(err)
	f.equal("found user", got, u)
	f.equal("INBOX", f.snapshot(inbox), before)
	f.equal("mailboxes", f.names(u.Account), list)
	f.equal("quota", f.quota(u.Account), usage)
	f.equal("shared quotas", sharedUsers(f), map[string]int64{"@family": 1, "@example.org": 2})
	f.add(inbox) // the next UID and ModSeq follow those before the removal
	_, err = f.store.RestoreUser(f.ctx, u.Account, "ada3")
	f.kind(err, mailbox.NonExistent)

	f.must(f.store.RemoveUser(f.ctx, u.Account, nil))
	f.must(f.store.DeleteRemoved(f.ctx, u.Account))
	f.kind(f.store.DeleteRemoved(f.ctx, u.Account), mailbox.NonExistent)
	f.maintain()
	if removed, err = f.store.RemovedUserList(f.ctx); err != nil || len(removed) > 0 {
		f.Errorf("removed users: got %+v, %v, want none", removed, err)
	}
}

// testRemovedRetention: maintenance deletes removed accounts in the end.
func testRemovedRetention(f *fixture) {
	for _, name := range []string{"ada", "bob"} {
		u, err := f.store.AddUser(f.ctx, mailbox.User{Name: name}, nil)
		f.must(err)
		f.fill(f.lookup(u.Account, mailbox.Inbox).ID, 2)
		f.must(f.store.RemoveUser(f.ctx, f.accountNamed(name), nil))
	}
	f.maintain()
	removed, err := f.store.RemovedUserList(f.ctx)
	f.must(err)
	if slices.ContainsFunc(removed, func(r mailbox.RemovedUser) bool { return r.Until.Before(time.Now()) }) {
		f.Errorf("maintenance has kept removed users whose retention is over: %+v", removed)
	}
}
