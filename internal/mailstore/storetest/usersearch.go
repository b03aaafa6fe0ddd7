package storetest

import (
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// testSearchUsers: names with accents, capitals or apostrophes are found and sorted among the plain ones.
func testSearchUsers(f *fixture) {
	const ada, emile, eve, oneil, zoe = "ada@a.example", "émile@b.example", "eve@a.example", "O'Neil@a.example", "zoe@b.example"
	for _, u := range []mailbox.User{
		{Name: zoe, Aliases: []string{"sales@a.example", "sälen@a.example"}}, {Name: oneil}, {Name: eve}, {Name: emile}, {Name: ada},
	} {
		_, err := f.store.AddUser(f.ctx, u, nil)
		f.must(err)
	}
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f.must(f.store.RecordLogins(f.ctx, map[string]mailbox.LastLogin{
		zoe: {At: at, Protocol: "pop3"}, eve: {At: at, Protocol: "imap"}, oneil: {At: at.Add(time.Hour), Protocol: "imap"},
	}))
	inbox, err := f.store.Lookup(f.ctx, f.accountNamed(zoe), mailbox.Inbox)
	f.must(err)
	f.add(inbox.ID)

	for _, c := range []struct {
		words []string
		order mailstore.UserOrder
		want  []string
	}{
		{nil, mailstore.ByName, []string{ada, emile, eve, oneil, zoe}},
		{nil, mailstore.ByStorage, []string{zoe, ada, emile, eve, oneil}},
		{nil, mailstore.ByLastLogin, []string{oneil, eve, zoe, ada, emile}},
		{[]string{"example"}, mailstore.ByLastLogin, []string{oneil, eve, zoe, ada, emile}},
		{[]string{"@b."}, mailstore.ByStorage, []string{zoe, emile}},
		{[]string{"emil"}, mailstore.ByName, []string{emile}},
		{[]string{"oneil"}, mailstore.ByName, []string{oneil}},
		{[]string{"sale"}, mailstore.ByName, []string{zoe}},
		{[]string{"e", "a", "@", "v"}, mailstore.ByName, []string{eve}},
		{[]string{"zoe", "sales"}, mailstore.ByName, nil}, // one name must have all words
		{[]string{"%"}, mailstore.ByName, nil},
		{[]string{"\x00"}, mailstore.ByName, nil},
	} {
		for limit := 1; limit <= 6; limit++ {
			found, err := f.store.SearchUsers(f.ctx, mailstore.UserSearch{Words: c.words, Order: c.order, Limit: limit})
			f.must(err)
			var names []string
			for _, m := range found.First {
				names = append(names, m.Name)
			}
			search := fmt.Sprintf("%q in order %d, at most %d", c.words, c.order, limit)
			f.equal(search, names, c.want[:min(limit, len(c.want))])
			f.equal("the number of "+search, found.Total, len(c.want))
		}
	}
}

func testFirstName(f *fixture) {
	for _, u := range []mailbox.User{{Name: "ada@b.example", Aliases: []string{"*@é.example"}}, {Name: "ada@a.example"}, {Name: "adam"}} {
		_, err := f.store.AddUser(f.ctx, u, nil)
		f.must(err)
	}
	for _, c := range []struct{ prefix, suffix, want string }{
		{"ada@", "", "ada@a.example"},
		{"ada@", "@b.example", "ada@b.example"},
		{"*@", "", "*@é.example"},
		{"", "@é.example", "*@é.example"},
		{"adam", "", "adam"},
		{"adam@", "", ""},
		{"", "@example", ""},
		{"", "a.suffix.that.is.longer@a.example", ""},
		{"\x00", "", ""},
	} {
		name, err := f.store.FirstName(f.ctx, c.prefix, c.suffix)
		f.must(err)
		f.equal("the first of "+c.prefix+"…"+c.suffix, name, c.want)
	}
}

func testRemovedNamed(f *fixture) {
	names := []string{"ada", `a"<é>`, "adam", "ada"}
	for _, name := range names {
		u, err := f.store.AddUser(f.ctx, mailbox.User{Name: name, Aliases: []string{"alias"}}, nil)
		f.must(err)
		f.must(f.store.RemoveUser(f.ctx, u.Account, nil))
	}
	all, err := f.store.RemovedUserList(f.ctx)
	f.must(err)
	for _, name := range append(names, "alias", "ad", "Name", "") {
		var want []mailbox.RemovedUser
		for _, u := range all {
			if u.User.Name == name {
				want = append(want, u)
			}
		}
		found, err := f.store.RemovedNamed(f.ctx, name)
		f.must(err)
		f.equal("the removed users named "+name, append([]mailbox.RemovedUser(nil), found...), want)
	}
}

// testACLFor: the result has the rights of the user, and of all groups and names, but not of other users.
func testACLFor(f *fixture) {
	var users [3]mailbox.User
	for i := range users {
		var err error
		users[i], err = f.store.AddUser(f.ctx, mailbox.User{Name: fmt.Sprint("user", i)}, nil)
		f.must(err)
	}
	owner, guest, other := users[0].Account, users[1].Account, users[2].Account
	inbox, err := f.store.Lookup(f.ctx, owner, mailbox.Inbox)
	f.must(err)
	for _, to := range []mailbox.Grantee{{User: guest}, {User: other}, {Group: "$team"}, {Group: "vacant"}} {
		f.must(f.store.ChangeRights(f.ctx, mailbox.RightsChange{Mailbox: inbox.ID, Owner: owner, To: to, Add: mailbox.RightRead}))
	}
	f.must(f.store.ChangeMembers(f.ctx, "$team", []mailbox.AccountID{guest, other}, nil))
	for account, want := range map[mailbox.AccountID]map[string]int{
		guest: {"user1": 1, "$team": 1, "vacant": 1, "member user1": 1},
		{}:    {"$team": 1, "vacant": 1},
	} {
		acl, err := f.store.ACLFor(f.ctx, account)
		f.must(err)
		found := map[string]int{}
		for _, g := range acl.Grants {
			found[g.ToName]++
		}
		for _, m := range acl.Members {
			found["member "+m.Name]++
		}
		f.equal("grantees and members", found, want)
	}
}
