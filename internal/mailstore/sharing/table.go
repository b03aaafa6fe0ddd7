// Package sharing decides which mailboxes of other users a user can see, under which names, and
// with which rights (RFC 4314). Each node keeps all rights in memory, in a [Table]. A
// [Watcher] replaces it when rights change on any node, and compares parts of it with the store.
package sharing

import (
	"cmp"
	"maps"
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

const (
	// Others is the namespace of mailboxes that belong to other users (RFC 2342). The next level
	// is the login name of the owner.
	Others = "Other Users/"
	// Shared is the namespace of mailboxes that belong to nobody in particular. They are in the
	// account of the user whom Keeper names.
	Shared = "Shared/"
)

// Keeper returns the login name of the user whose account has the mailboxes under Shared for the
// given user. Each domain has its own.
func Keeper(user string) string { return "shared" + mailbox.DomainQuota(user) }

// A User is a user who wants access to a mailbox.
type User struct {
	Account mailbox.AccountID
	Name    string // login name
	Aliases []string
	// Admin marks administrators: they have all rights on the mailboxes under Shared.
	Admin bool
	// TrustsDomain is set if the user need not accept mailboxes of users in the same domain.
	TrustsDomain bool
}

// trustsDomainOf reports whether the user accepts an owner because they are in the same domain.
func (u *User) trustsDomainOf(o Owner) bool {
	return u.TrustsDomain && mailbox.DomainQuota(o.Name) == mailbox.DomainQuota(u.Name)
}

// An Owner is a user with mailboxes on which others have rights.
type Owner struct {
	Account mailbox.AccountID
	Name    string // login name
}

// An Offer tells whether a user sees the mailboxes of an owner who shares any with the user.
type Offer struct {
	Owner
	Shown    bool
	Declined bool // the user does not want to see them; if neither is set, the user must accept first
}

// A Table has the rights of all users on mailboxes of other users. It is immutable. The zero value
// has no rights.
type Table struct {
	version uint64 // one more than that of the Table before it

	given     buckets[mailbox.AccountID, []mailbox.Grant] // all grants of an owner, also if a user was removed
	byMailbox buckets[mailbox.ID, []mailbox.Grant]
	owners    buckets[mailbox.Grantee, []giver]             // owners of the mailboxes that the grantee can use
	answers   buckets[answer, mailbox.Rights]               // Accepted or Declined
	keepers   buckets[string, Owner]                        // by login name, see Keeper
	groups    buckets[mailbox.AccountID, []string]          // of a user
	givers    buckets[mailbox.Grantee, []mailbox.AccountID] // owners with any grants to the grantee
}

// A giver is an owner that has given rights to a grantee.
type giver struct {
	Owner
	offered bool // all of these rights are marked as mailbox.Offered
}

// An answer identifies the decision of a user about an owner.
type answer struct{ owner, user mailbox.AccountID }

// NewTable returns a Table with the rights in acl.
func NewTable(acl mailbox.ACL) *Table {
	accounts := make(map[mailbox.AccountID]bool)
	for _, g := range acl.Grants {
		accounts[g.Owner] = true
	}
	for _, m := range acl.Members {
		accounts[m.User] = true
	}
	return new(Table).replace(slices.Collect(maps.Keys(accounts)), acl)
}

// next returns a copy of t that can be changed until it is published.
func (t *Table) next() *Table {
	return &Table{
		version:   t.version + 1,
		given:     t.given.clone(),
		byMailbox: t.byMailbox.clone(),
		owners:    t.owners.clone(),
		answers:   t.answers.clone(),
		keepers:   t.keepers.clone(),
		groups:    t.groups.clone(),
		givers:    t.givers.clone(),
	}
}

// replace returns a Table in which acl has the rights on all mailboxes of these accounts, and their
// groups. The time depends on these rights, and hardly on the size of the Table.
func (t *Table) replace(accounts []mailbox.AccountID, acl mailbox.ACL) *Table {
	t = t.next()
	given, groups := make(map[mailbox.AccountID][]mailbox.Grant), make(map[mailbox.AccountID][]string)
	for _, g := range acl.Grants {
		given[g.Owner] = append(given[g.Owner], g)
	}
	for _, m := range acl.Members {
		groups[m.User] = append(groups[m.User], m.Group)
	}
	for _, a := range accounts {
		t.exchange(a, t.given.get(a), given[a], nil)
		if len(groups[a])+len(t.groups.get(a)) > 0 {
			t.groups.own(t, a)[a] = groups[a]
		}
	}
	return t
}

// replaceMailbox returns a Table in which grants are the rights on one mailbox of an owner.
func (t *Table) replaceMailbox(owner mailbox.AccountID, box mailbox.ID, grants []mailbox.Grant) *Table {
	all := t.given.get(owner)
	var removed []mailbox.Grant
	kept := make([]mailbox.Grant, 0, len(all)+len(grants))
	for i := range all {
		if all[i].Mailbox == box {
			removed = append(removed, all[i])
		} else {
			kept = append(kept, all[i])
		}
	}
	t = t.next()
	t.exchange(owner, removed, grants, kept)
	return t
}

// exchange replaces all of an owner's grants on some mailboxes. kept are those on the other mailboxes, in a
// slice that no Table has.
func (t *Table) exchange(owner mailbox.AccountID, removed, added, kept []mailbox.Grant) {
	grantees := make(map[mailbox.Grantee]bool)
	for _, g := range removed {
		grantees[g.To] = true
		delete(t.byMailbox.own(t, g.Mailbox), g.Mailbox)
		delete(t.keepers.own(t, g.OwnerName), g.OwnerName)
		if isAnswer(&g) {
			delete(t.answers.own(t, answer{owner, g.To.User}), answer{owner, g.To.User})
		}
	}
	for _, g := range added {
		grantees[g.To] = true
	}
	for to := range grantees {
		drop(t, t.owners, to, func(o giver) bool { return o.Account == owner })
		drop(t, t.givers, to, func(a mailbox.AccountID) bool { return a == owner })
	}

	all := append(kept, added...)
	if len(all) == 0 {
		delete(t.given.own(t, owner), owner)
		return
	}
	t.given.own(t, owner)[owner] = all
	t.indexMailboxes(owner, added)
	t.indexOwner(Owner{owner, all[0].OwnerName}, all, grantees)
}

// drop removes a value from the list of a key. Earlier tables keep theirs.
func drop[K comparable, V any](t *Table, b buckets[K, []V], key K, is func(V) bool) {
	if list := b.get(key); slices.ContainsFunc(list, is) {
		b.own(t, key)[key] = slices.DeleteFunc(slices.Clone(list), is)
	}
}

// valid reports whether a grant gives rights on a mailbox, and both users still exist. An earlier
// version may have taken the rights away, but not the mark mailbox.Offered.
func valid(g *mailbox.Grant) bool {
	return g.OwnerName != "" && g.ToName != "" && !isAnswer(g) && g.Rights&mailbox.AllRights != 0
}

// isAnswer reports whether a grant only records that a user has accepted or declined its owner.
func isAnswer(g *mailbox.Grant) bool { return g.Rights&(mailbox.Accepted|mailbox.Declined) != 0 }

// byMailbox returns the valid grants on each mailbox.
func byMailbox(grants []mailbox.Grant) map[mailbox.ID][]mailbox.Grant {
	boxes := make(map[mailbox.ID][]mailbox.Grant)
	for _, g := range grants {
		if valid(&g) {
			boxes[g.Mailbox] = append(boxes[g.Mailbox], g)
		}
	}
	return boxes
}

// indexMailboxes adds grants to byMailbox and answers, which have none for their mailboxes.
func (t *Table) indexMailboxes(owner mailbox.AccountID, grants []mailbox.Grant) {
	for _, g := range grants {
		if isAnswer(&g) {
			t.answers.own(t, answer{owner, g.To.User})[answer{owner, g.To.User}] = g.Rights
		}
	}
	for box, list := range byMailbox(grants) {
		slices.SortFunc(list, func(a, b mailbox.Grant) int { return cmp.Compare(a.ToName, b.ToName) })
		t.byMailbox.own(t, box)[box] = list
	}
}

// indexOwner adds an owner with these grants to keepers, and for some grantees to owners and givers. It changes
// grantees. Lists grow beyond the end that earlier tables know.
func (t *Table) indexOwner(o Owner, grants []mailbox.Grant, grantees map[mailbox.Grantee]bool) {
	offered := make(map[mailbox.Grantee]bool) // of each grantee who can use a mailbox
	present := make(map[mailbox.Grantee]bool)
	shares := false
	for i := range grants {
		if shares && len(grantees) == 0 {
			break
		}
		g := &grants[i]
		shares = shares || valid(g)
		if !grantees[g.To] {
			continue
		}
		present[g.To] = true
		// The right p alone is for mail to the mailbox: it shows nobody the mailbox.
		if valid(g) && g.Rights&mailbox.AllRights != mailbox.RightPost {
			before, ok := offered[g.To]
			offered[g.To] = g.Rights.Has(mailbox.Offered) && (before || !ok)
			if !offered[g.To] { // no further grant can change the result
				delete(grantees, g.To)
			}
		}
	}
	for to, offered := range offered {
		t.owners.own(t, to)[to] = append(t.owners.get(to), giver{o, offered})
	}
	for to := range present {
		t.givers.own(t, to)[to] = append(t.givers.get(to), o.Account)
	}
	if shares && o.Name == Keeper(o.Name) {
		t.keepers.own(t, o.Name)[o.Name] = o
	}
}

// eachGrantee calls do for the user and for each group of the user. groups are those with chosen members.
func eachGrantee(u User, groups []string, do func(mailbox.Grantee)) {
	do(mailbox.Grantee{User: u.Account})
	do(mailbox.Grantee{Group: mailbox.Anyone})
	if domain := mailbox.DomainQuota(u.Name); domain != "" {
		do(mailbox.Grantee{Group: domain})
	}
	for _, group := range groups {
		do(mailbox.Grantee{Group: group})
	}
	for _, alias := range u.Aliases {
		if !mailbox.IsGroup(alias) {
			do(mailbox.Grantee{Group: alias})
		}
	}
}

// keeper returns the owner of the mailboxes under Shared if the user is an administrator. Nobody
// has such mailboxes before the first of them is shared.
func (t *Table) keeper(u User) (Owner, bool) {
	if !u.Admin {
		return Owner{}, false
	}
	o := t.keepers.get(Keeper(u.Name))
	return o, o.Name != "" && o.Account != u.Account
}

// Rights returns the rights of a user on a mailbox in the account of another user: those that the
// user and all groups of the user have together. For the user's own mailboxes the result is not
// valid.
func (t *Table) Rights(u User, owner mailbox.AccountID, box mailbox.ID) mailbox.Rights {
	if k, ok := t.keeper(u); ok && k.Account == owner {
		return mailbox.AllRights
	}
	return granted(u, t.groups.get(u.Account), t.byMailbox.get(box))
}

// granted returns the rights that the grants on one mailbox give to a member of these groups.
func granted(u User, groups []string, grants []mailbox.Grant) (r mailbox.Rights) {
	if len(grants) == 0 {
		return 0
	}
	eachGrantee(u, groups, func(to mailbox.Grantee) {
		for i := range grants {
			if grants[i].To == to {
				r |= grants[i].Rights
			}
		}
	})
	return r & mailbox.AllRights
}

// Owners returns the other users whose mailboxes the user sees, sorted by name.
func (t *Table) Owners(u User) []Owner {
	var list []Owner
	for _, o := range t.Offers(u) {
		if o.Shown {
			list = append(list, o.Owner)
		}
	}
	return list
}

// ChangedFor reports whether the rights of a user on the mailboxes of these owners may have changed
// since an earlier Table.
func (t *Table) ChangedFor(user mailbox.AccountID, owners []Owner, earlier *Table) bool {
	if !slices.Equal(t.groups.get(user), earlier.groups.get(user)) {
		return true
	}
	return slices.ContainsFunc(owners, func(o Owner) bool {
		return !isSameSlice(t.given.get(o.Account), earlier.given.get(o.Account))
	})
}

// isSameSlice compares no elements: each change gives an owner a new slice, also if it undoes another.
func isSameSlice(a, b []mailbox.Grant) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}

// Offers returns the other users on whose mailboxes the user has rights other than p, sorted by
// name. The user sees their mailboxes unless the user has declined the owner, or must accept the
// owner first. That is so if only users have given the rights, from another domain or without
// TrustsDomain.
func (t *Table) Offers(u User) []Offer {
	found := make(map[Owner]Offer)
	eachGrantee(u, t.groups.get(u.Account), func(to mailbox.Grantee) {
		for _, s := range t.owners.get(to) {
			if s.Account == u.Account {
				continue
			}
			answer := t.answers.get(answer{s.Account, u.Account})
			trusted := !s.offered || answer.Has(mailbox.Accepted) || u.trustsDomainOf(s.Owner)
			declined := answer.Has(mailbox.Declined)
			shown := (trusted || found[s.Owner].Shown) && !declined
			found[s.Owner] = Offer{Owner: s.Owner, Shown: shown, Declined: declined}
		}
	})
	if k, ok := t.keeper(u); ok {
		found[k] = Offer{Owner: k, Shown: true}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b Offer) int { return cmp.Compare(a.Name, b.Name) })
}

// Answer returns the change by which a user accepts or declines the mailboxes of an owner.
func Answer(u User, o Owner, accept bool) mailbox.RightsChange {
	c := mailbox.RightsChange{
		Mailbox: mailbox.ID(o.Account),
		Owner:   o.Account,
		To:      mailbox.Grantee{User: u.Account},
		Add:     mailbox.Declined,
		Remove:  mailbox.Accepted,
	}
	if accept {
		c.Add, c.Remove = c.Remove, c.Add
	}
	return c
}

// Reserved returns the rights that were given to a login name before any user had it.
func (t *Table) Reserved(name string) (list []mailbox.Grant) {
	to := mailbox.Grantee{Group: name}
	if mailbox.IsGroup(name) {
		return nil
	}
	for _, owner := range t.givers.get(to) {
		for _, g := range t.given.get(owner) {
			if g.To == to && valid(&g) {
				list = append(list, g)
			}
		}
	}
	return list
}

// Grants returns the rights of all users on a mailbox, sorted by name. The caller must not change
// the result.
func (t *Table) Grants(box mailbox.ID) []mailbox.Grant { return t.byMailbox.get(box) }

// Entries returns how many users and groups have rights on the mailboxes of an account, counted for
// each mailbox.
func (t *Table) Entries(owner mailbox.AccountID) (n int) {
	grants := t.given.get(owner)
	for i := range grants {
		if valid(&grants[i]) {
			n++
		}
	}
	return n
}

// Prefix returns the beginning of the names that a user sees for the mailboxes of an owner.
func Prefix(u User, o Owner) string {
	if o.Name == Keeper(u.Name) {
		return Shared
	}
	return Others + o.Name + mailbox.Delimiter
}
