package sharing

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"weak"

	"pgregory.net/rapid"

	"github.com/starling-mail/starling/mailbox"
)

// TestTable asks for rights that users have in person or by groups.
func TestTable(t *testing.T) {
	account := func(n byte) mailbox.AccountID { return mailbox.AccountID{n} }
	alice, bob, carol, keeper := account(1), account(2), account(3), account(4)
	work, news, gone := mailbox.ID{1}, mailbox.ID{2}, mailbox.ID{3}
	grant := func(box mailbox.ID, owner mailbox.AccountID, ownerName string, to mailbox.Grantee, toName, rights string) mailbox.Grant {
		r, err := mailbox.ParseRights(rights)
		if err != nil {
			t.Fatal(err)
		}
		return mailbox.Grant{Mailbox: box, Owner: owner, OwnerName: ownerName, To: to, ToName: toName, Rights: r}
	}
	table := NewTable(mailbox.ACL{
		Grants: []mailbox.Grant{
			grant(work, alice, "alice@a.example", mailbox.Grantee{User: bob}, "bob@a.example", "lr"),
			grant(work, alice, "alice@a.example", mailbox.Grantee{Group: "$team"}, "$team", "s"),
			grant(news, keeper, "shared@a.example", mailbox.Grantee{Group: "@a.example"}, "@a.example", "lr"),
			grant(news, keeper, "shared@a.example", mailbox.Grantee{Group: mailbox.Anyone}, mailbox.Anyone, "p"),
			grant(gone, account(5), "", mailbox.Grantee{Group: mailbox.Anyone}, mailbox.Anyone, "lr"),
		},
		Members: []mailbox.Member{{Group: "$team", User: carol, Name: "carol@b.example"}, {Group: "$team", User: bob, Name: "bob@a.example"}},
	})
	for _, c := range []struct {
		user         User
		work, news   string
		owners, seen string
	}{
		{User{Account: bob, Name: "bob@a.example"}, "lrs", "lrp", "[alice@a.example shared@a.example]", "[Other Users/alice@a.example/ Shared/]"},
		{User{Account: carol, Name: "carol@b.example"}, "s", "p", "[alice@a.example]", "[Other Users/alice@a.example/]"},
		{User{Account: alice, Name: "alice@a.example"}, "", "lrp", "[shared@a.example]", "[Shared/]"},
		{User{Account: bob, Name: "bob@a.example", Admin: true}, "lrs", "lrswipkxtea", "[alice@a.example shared@a.example]", "[Other Users/alice@a.example/ Shared/]"},
		{User{Account: alice, Name: "alice@c.example", Admin: true}, "", "p", "[]", "[]"},
		{User{Account: account(9), Name: "zoe"}, "", "p", "[]", "[]"},
	} {
		var owners, seen []string
		for _, o := range table.Owners(c.user) {
			owners, seen = append(owners, o.Name), append(seen, Prefix(c.user, o))
		}
		got := []any{table.Rights(c.user, alice, work), table.Rights(c.user, keeper, news), table.Rights(c.user, account(5), gone), owners, seen}
		if want := []any{c.work, c.news, "", c.owners, c.seen}; fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: %v, want %v", c.user.Name, got, want)
		}
	}
	// Users must accept offers from other domains, and those of their own domain unless they trust it.
	offered := mailbox.RightRead | mailbox.Offered
	offers := mailbox.ACL{Grants: []mailbox.Grant{
		{Mailbox: work, Owner: alice, OwnerName: "alice@a.example", To: mailbox.Grantee{Group: mailbox.Anyone}, ToName: mailbox.Anyone, Rights: offered},
	}}
	near, far := User{Account: bob, Name: "bob@a.example"}, User{Account: carol, Name: "carol@b.example", TrustsDomain: true}
	nearTrusts := near
	nearTrusts.TrustsDomain = true
	grantsTo := func(u User, c mailbox.RightsChange) {
		offers.Grants = append(offers.Grants, mailbox.Grant{Mailbox: c.Mailbox, Owner: c.Owner, OwnerName: "alice@a.example", To: c.To, ToName: u.Name, Rights: c.Add})
	}
	shown := func(want ...bool) {
		t.Helper()
		table := NewTable(offers)
		for i, u := range []User{near, nearTrusts, far} {
			if got := len(table.Owners(u)) > 0; got != want[i] {
				t.Errorf("%+v sees the mailboxes: %v", u, got)
			}
			if r := table.Rights(u, alice, work); r != mailbox.RightRead {
				t.Errorf("%s has the rights %q", u.Name, r)
			}
		}
	}
	shown(false, true, false)
	grantsTo(far, Answer(far, Owner{alice, "alice@a.example"}, true))
	shown(false, true, true)
	grantsTo(near, Answer(near, Owner{alice, "alice@a.example"}, false))
	shown(false, false, true)
	// An administrator's share needs no answer, but Bob has declined.
	offers.Grants[0].Rights = mailbox.RightRead
	offers.Grants = offers.Grants[:1]
	shown(true, true, true)
	grantsTo(near, Answer(near, Owner{alice, "alice@a.example"}, false))
	shown(false, false, true)

	if !table.Knows(account(5)) || table.Knows(account(9)) || table.Entries(alice) != 2 || table.Entries(bob) != 0 {
		t.Error("the table has the wrong accounts")
	}
	if none := new(Table); none.Owners(User{Account: bob, Name: "bob"}) != nil || none.Rights(User{Account: bob, Name: "bob"}, alice, work) != 0 {
		t.Error("an empty table has rights")
	}
}

// TestLeavingTheLastGroup: the store then reports no groups at all for the user.
func TestLeavingTheLastGroup(t *testing.T) {
	owner, bob, box := mailbox.AccountID{1}, User{Account: mailbox.AccountID{2}, Name: "bob"}, mailbox.ID{1}
	team := mailbox.Grantee{Group: "$team"}
	member := NewTable(mailbox.ACL{
		Grants:  []mailbox.Grant{{Mailbox: box, Owner: owner, OwnerName: "alice", To: team, ToName: "$team", Rights: mailbox.RightRead}},
		Members: []mailbox.Member{{Group: "$team", User: bob.Account, Name: "bob"}},
	})
	left := member.replace([]mailbox.AccountID{bob.Account}, mailbox.ACL{})
	if before, after := member.Rights(bob, owner, box), left.Rights(bob, owner, box); before != mailbox.RightRead || after != 0 {
		t.Errorf("rights as a member: %q, afterwards: %q", before, after)
	}
}

func TestChangedFor(t *testing.T) {
	alice, bob, carol := mailbox.AccountID{1}, mailbox.AccountID{2}, mailbox.AccountID{3}
	work, plans := mailbox.ID{1}, mailbox.ID{2}
	forBob := func(owner mailbox.AccountID, box mailbox.ID) []mailbox.Grant {
		to := mailbox.Grantee{User: bob}
		return []mailbox.Grant{{Mailbox: box, Owner: owner, OwnerName: "owner", To: to, ToName: "bob", Rights: mailbox.RightRead}}
	}
	earlier := NewTable(mailbox.ACL{Grants: forBob(alice, work)})
	join := func(user mailbox.AccountID) *Table {
		return earlier.replace([]mailbox.AccountID{user}, mailbox.ACL{Members: []mailbox.Member{{Group: "$team", User: user}}})
	}
	added := earlier.replaceMailbox(alice, plans, forBob(alice, plans))
	for _, c := range []struct {
		name  string
		table *Table
		want  bool
	}{
		{"no change", earlier, false},
		{"a new right", added, true},
		{"a right that has come and gone", added.replaceMailbox(alice, plans, nil), true},
		{"a revoked right", earlier.replaceMailbox(alice, work, nil), true},
		{"a right from another owner", earlier.replaceMailbox(carol, plans, forBob(carol, plans)), false},
		{"the user's new group", join(bob), true},
		{"another user's new group", join(carol), false},
	} {
		if got := c.table.ChangedFor(bob, []Owner{{Account: alice}}, earlier); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

// TestTableKeepsNoEarlierTable: each new account and each change of rights makes a table.
func TestTableKeepsNoEarlierTable(t *testing.T) {
	table := NewTable(mailbox.ACL{})
	var earlier []weak.Pointer[Table]
	for i := range byte(100) {
		earlier = append(earlier, weak.Make(table))
		member := mailbox.Member{Group: "$team", User: mailbox.AccountID{i, i, i}, Name: fmt.Sprint(i)}
		table = table.replace([]mailbox.AccountID{member.User}, mailbox.ACL{Members: []mailbox.Member{member}})
	}
	runtime.GC()
	for i, e := range earlier {
		if e.Value() != nil {
			t.Fatalf("table %d is still in memory", i)
		}
	}
	runtime.KeepAlive(table)
}

// TestTableReplace changes the rights and groups of some accounts again and again. The table must
// equal one with all present rights, and earlier tables must not change.
func TestTableReplace(t *testing.T) {
	const accounts = 8
	account := func(n int) mailbox.AccountID { return mailbox.AccountID{byte(n + 1)} }
	name := func(n int) string { return []string{"shared@a.example", "user%d@a.example"}[min(n, 1)] }
	user := func(n int) User {
		return User{Account: account(n), Name: strings.ReplaceAll(name(n), "%d", fmt.Sprint(n)), Admin: n%2 == 0}
	}
	describe := func(table *Table) (list []string) {
		for n := range accounts {
			u := user(n)
			list = append(list, fmt.Sprint(table.Offers(u), table.Entries(u.Account), table.Knows(u.Account), len(table.Reserved("later"))))
			for owner := range accounts {
				for box := range 3 {
					list = append(list, fmt.Sprint(table.Rights(u, account(owner), mailbox.ID{byte(owner), byte(box)}), len(table.Grants(mailbox.ID{byte(owner), byte(box)}))))
				}
			}
		}
		return list
	}
	rapid.Check(t, func(t *rapid.T) {
		var all mailbox.ACL
		table := new(Table)
		for range rapid.IntRange(1, 12).Draw(t, "changes") {
			before, was := table, describe(table)
			changed := rapid.SliceOfNDistinct(rapid.IntRange(0, accounts-1), 1, 3, rapid.ID).Draw(t, "accounts")
			var ids []mailbox.AccountID
			var acl mailbox.ACL
			for _, n := range changed {
				ids = append(ids, account(n))
				for range rapid.IntRange(0, 4).Draw(t, "grants") {
					to := rapid.IntRange(0, accounts+2).Draw(t, "to")
					g := mailbox.Grant{Mailbox: mailbox.ID{byte(n), byte(rapid.IntRange(0, 2).Draw(t, "box"))}, Owner: account(n), OwnerName: user(n).Name,
						Rights: rapid.SampledFrom([]mailbox.Rights{0, mailbox.RightPost, mailbox.RightRead, mailbox.RightRead | mailbox.Offered, mailbox.Accepted, mailbox.Declined}).Draw(t, "rights")}
					if isAnswer(&g) { // all answers have the same mailbox, see Answer
						g.Mailbox = mailbox.ID{byte(n), 0}
					}
					switch to {
					case accounts:
						g.To.Group, g.ToName = mailbox.Anyone, mailbox.Anyone
					case accounts + 1:
						g.To.Group, g.ToName = "later", "later"
					case accounts + 2:
						g.To.Group, g.ToName = "$team", "$team"
					default:
						g.To.User, g.ToName = account(to), rapid.SampledFrom([]string{user(to).Name, ""}).Draw(t, "name")
					}
					acl.Grants = slices.DeleteFunc(acl.Grants, func(o mailbox.Grant) bool { return o.Mailbox == g.Mailbox && o.To == g.To })
					acl.Grants = append(acl.Grants, g)
				}
				if rapid.Bool().Draw(t, "member") {
					acl.Members = append(acl.Members, mailbox.Member{Group: "$team", User: account(n)})
				}
			}
			all.Grants = append(slices.DeleteFunc(all.Grants, func(g mailbox.Grant) bool { return slices.Contains(ids, g.Owner) }), acl.Grants...)
			all.Members = append(slices.DeleteFunc(all.Members, func(m mailbox.Member) bool { return slices.Contains(ids, m.User) }), acl.Members...)
			table = table.replace(ids, acl)
			byMailbox := before.replace(nil, mailbox.ACL{})
			for _, n := range changed {
				byMailbox.groups.own(byMailbox, account(n))[account(n)] = table.groups.get(account(n))
			}
			first, firstWas := byMailbox, describe(byMailbox)
			for _, n := range changed {
				for _, box := range rapid.Permutation([]byte{0, 1, 2}).Draw(t, "order") {
					id := mailbox.ID{byte(n), box}
					grants := slices.DeleteFunc(slices.Clone(acl.Grants), func(g mailbox.Grant) bool { return g.Mailbox != id })
					byMailbox = byMailbox.replaceMailbox(account(n), id, grants)
				}
			}
			if got, want := describe(byMailbox), describe(table); !slices.Equal(got, want) {
				t.Fatalf("after a change of %v, mailbox by mailbox:\n%v\nwant:\n%v", ids, got, want)
			}
			if got, want := describe(table), describe(NewTable(all)); !slices.Equal(got, want) {
				t.Fatalf("after a change of %v:\n%v\nwant:\n%v", ids, got, want)
			}
			if !slices.Equal(describe(before), was) || !slices.Equal(describe(first), firstWas) {
				t.Fatal("the table before the change is different now")
			}
		}
	})
}
