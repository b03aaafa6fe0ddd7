package storetest

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// rights describes all rights and groups that a store has.
func (f *fixture) rights() (list []string) {
	f.Helper()
	acl, err := f.store.ACL(f.ctx)
	f.must(err)
	var accounts []mailbox.AccountID
	for _, g := range acl.Grants {
		accounts = append(accounts, g.Owner)
	}
	for _, m := range acl.Members {
		accounts = append(accounts, m.User)
	}
	slices.SortFunc(accounts, func(a, b mailbox.AccountID) int { return bytes.Compare(a[:], b[:]) })
	var parts mailbox.ACL
	for _, a := range slices.Compact(accounts) {
		part, err := f.store.ACLOf(f.ctx, []mailbox.AccountID{a})
		f.must(err)
		parts.Grants, parts.Members = append(parts.Grants, part.Grants...), append(parts.Members, part.Members...)
	}
	text := func(acl mailbox.ACL) (list []string) {
		for _, g := range acl.Grants {
			list = append(list, fmt.Sprint(g))
		}
		for _, m := range acl.Members {
			list = append(list, fmt.Sprint(m))
		}
		slices.Sort(list)
		return list
	}
	f.equal("the rights of each account", text(parts), text(acl))
	for _, m := range acl.Members {
		f.equal("the rights of a member", text(f.rightsOf(m.User, nil)), text(partFor(acl, m.User, nil)))
	}
	many := make([]mailbox.ID, 100) // more than fit into one statement
	for i := range many {
		many[i] = mailbox.ID{byte(i), 1}
	}
	for _, g := range acl.Grants {
		if !slices.Contains(many, g.Mailbox) {
			many = append(many, g.Mailbox)
		}
	}
	for _, g := range acl.Grants {
		for _, user := range []mailbox.AccountID{g.To.User, g.Owner} {
			for _, boxes := range [][]mailbox.ID{{g.Mailbox}, many} {
				f.equal("the rights of a user", text(f.rightsOf(user, boxes)), text(partFor(acl, user, boxes)))
			}
		}
		on, err := f.store.GrantsOn(f.ctx, g.Mailbox)
		f.must(err)
		want := slices.DeleteFunc(slices.Clone(acl.Grants), func(other mailbox.Grant) bool { return other.Mailbox != g.Mailbox })
		f.equal("the rights on a mailbox", text(mailbox.ACL{Grants: on}), text(mailbox.ACL{Grants: want}))
		if g.To.Group != "" {
			to, err := f.store.GrantsTo(f.ctx, g.To.Group)
			f.must(err)
			want := slices.DeleteFunc(slices.Clone(acl.Grants), func(other mailbox.Grant) bool { return other.To != g.To })
			f.equal("the rights of a group", text(mailbox.ACL{Grants: to}), text(mailbox.ACL{Grants: want}))
		}
		list = append(list, fmt.Sprintf("%s:%s=%s", g.OwnerName, g.ToName, g.Rights))
	}
	for _, m := range acl.Members {
		list = append(list, m.Group+":"+m.Name)
	}
	slices.SortFunc(list, cmp.Compare)
	return list
}

func (f *fixture) rightsOf(user mailbox.AccountID, boxes []mailbox.ID) mailbox.ACL {
	acl, err := f.store.RightsOf(f.ctx, user, boxes)
	f.must(err)
	return acl
}

// partFor returns the result that RightsOf must have.
func partFor(all mailbox.ACL, user mailbox.AccountID, boxes []mailbox.ID) (part mailbox.ACL) {
	for _, g := range all.Grants {
		if slices.Contains(boxes, g.Mailbox) && (g.To.User == user || g.To.Group != "") {
			part.Grants = append(part.Grants, g)
		}
	}
	for _, m := range all.Members {
		if m.User == user {
			part.Members = append(part.Members, m)
		}
	}
	return part
}

// testACL changes rights and groups. Rights end with the mailbox, and come back with a restored
// user.
func testACL(f *fixture) {
	alice, inbox := f.user("alice")
	bob, _ := f.user("bob")
	work := f.create(alice, "Work").ID
	change := func(box mailbox.ID, to mailbox.Grantee, remove, add mailbox.Rights) {
		f.Helper()
		f.must(f.store.ChangeRights(f.ctx, mailbox.RightsChange{Mailbox: box, Owner: alice, To: to, Remove: remove, Add: add}))
	}
	const l, r, w, all = mailbox.RightLookup, mailbox.RightRead, mailbox.RightWrite, mailbox.AllRights
	toBob, toTeam := mailbox.Grantee{User: bob}, mailbox.Grantee{Group: "$team"}
	before := f.told.count()
	change(work, toBob, 0, l|r)
	change(work, toBob, r, w)
	change(work, toTeam, all, l)
	change(inbox, toTeam, all, r)
	f.must(f.store.ChangeMembers(f.ctx, "$team", []mailbox.AccountID{bob, alice, bob}, nil))
	f.must(f.store.ChangeMembers(f.ctx, "$team", nil, []mailbox.AccountID{alice}))
	f.equal("rights", f.rights(), []string{"$team:bob", "alice:$team=l", "alice:$team=r", "alice:bob=lw"})
	var told []string
	for _, e := range f.told.all()[before:] {
		if e.Kind != mailbox.EventACLChanged {
			f.Errorf("event %+v", e)
		}
		told = append(told, fmt.Sprint(e.Account == alice, e.Mailbox == work, e.User == bob))
	}
	f.equal("events", told, []string{"true true true", "true true true", "true true false", "true false false",
		"false false true", "true false false", "false false true", "true false false"})
	acl, err := f.store.ACL(f.ctx)
	f.must(err)
	for _, g := range acl.Grants {
		rightMailbox := g.Owner == alice && (g.Mailbox == work || g.Mailbox == inbox)
		rightName := (g.To.User == bob) == (g.ToName == "bob") && (g.To.Group == "$team") == (g.ToName == "$team")
		if !rightMailbox || !rightName {
			f.Errorf("rights %+v", g)
		}
	}

	change(inbox, toTeam, all, 0)
	f.must(f.store.UpdateUser(f.ctx, f.accountNamed("bob"), mailbox.UserChange{Name: new("robert")}))
	f.equal("after another name", f.rights(), []string{"$team:robert", "alice:$team=l", "alice:robert=lw"})
	f.must(f.store.RemoveUser(f.ctx, f.accountNamed("robert"), nil))
	f.equal("after the removal", f.rights(), []string{"alice:$team=l", "alice:=lw"})
	_, err = f.store.RestoreUser(f.ctx, bob, "bob")
	f.must(err)
	f.equal("after the return", f.rights(), []string{"$team:bob", "alice:$team=l", "alice:bob=lw"})
	f.must(f.store.Rename(f.ctx, alice, "Work", "Play"))
	f.equal("after RENAME", f.rights(), []string{"$team:bob", "alice:$team=l", "alice:bob=lw"})
	f.must(f.store.Delete(f.ctx, alice, "Play"))
	f.equal("after DELETE", f.rights(), []string{"$team:bob"})
}
