package sharing

import (
	"fmt"
	"slices"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

func grantTo(to mailbox.Grantee, rights mailbox.Rights) mailbox.Grant {
	return mailbox.Grant{Mailbox: box, Owner: owner, OwnerName: "owner", To: to, ToName: "for " + to.Group, Rights: rights}
}

func tableOf(grants ...mailbox.Grant) *Table { return NewTable(mailbox.ACL{Grants: grants}) }

// TestRevocations: a right that is taken from one name of a user is taken from all, and from nobody else.
func TestRevocations(t *testing.T) {
	const read, write = mailbox.RightRead, mailbox.RightWrite
	u := User{Account: guest.Account, Name: "guest", Aliases: []string{"named", "alias", mailbox.Anyone}}
	change := mailbox.RightsChange{Mailbox: box, Owner: owner, To: mailbox.Grantee{Group: "named"}, Remove: write}
	for to, isAnotherName := range map[mailbox.Grantee]bool{
		{User: u.Account}:            true,
		{Group: "guest"}:             true,
		{Group: "alias"}:             true,
		{Group: "named"}:             false,
		{Group: "stranger"}:          false,
		{Group: mailbox.Anyone}:      false,
		{User: mailbox.AccountID{9}}: false,
	} {
		for rights, removed := range map[mailbox.Rights]mailbox.Rights{read: 0, read | write: write, write: write | mailbox.Offered} {
			var want []mailbox.RightsChange
			if isAnotherName && removed != 0 {
				want = append(want, mailbox.RightsChange{Mailbox: box, Owner: owner, To: to, Remove: removed})
			}
			if got := tableOf(grantTo(to, rights)).Revocations(u, change); !slices.Equal(got, want) {
				t.Errorf("%q for %+v: got %+v, want %+v", rights, to, got, want)
			}
		}
	}
}

// TestRightsOfNames: rights for a name wait for its user, and also count for an alias.
func TestRightsOfNames(t *testing.T) {
	later := grantTo(mailbox.Grantee{Group: "later"}, mailbox.RightRead)
	team := grantTo(mailbox.Grantee{Group: "$team"}, mailbox.RightWrite)
	table := tableOf(later, team, grantTo(mailbox.Grantee{Group: "revoked"}, mailbox.Offered))
	for name, want := range map[string][]mailbox.Grant{"later": {later}, "$team": nil, "revoked": nil, "other": nil} {
		if got := table.Reserved(name); !slices.Equal(got, want) {
			t.Errorf("reserved for %s: %+v", name, got)
		}
	}
	u := User{Account: guest.Account, Name: "guest", Aliases: []string{"later", "$team"}}
	if got := table.Rights(u, owner, box); got != mailbox.RightRead {
		t.Errorf("rights by aliases: %q", got)
	}
	if got := table.Grants(box); !slices.Equal(got, []mailbox.Grant{team, later}) {
		t.Errorf("grants: %+v", got)
	}
}

// TestRemovedGrantee: the rights do not count, but the account is known, since it can be restored.
func TestRemovedGrantee(t *testing.T) {
	g := grantTo(mailbox.Grantee{User: guest.Account}, mailbox.RightRead)
	g.ToName = ""
	table := tableOf(g)
	if table.Rights(guest, owner, box) != 0 || !table.Knows(guest.Account) {
		t.Errorf("rights %q, known: %t", table.Rights(guest, owner, box), table.Knows(guest.Account))
	}
}

// TestOneShareOfAnAdministratorShowsTheOwner: whatever offers come before or after it.
func TestOneShareOfAnAdministratorShowsTheOwner(t *testing.T) {
	inPerson := mailbox.Grantee{User: guest.Account}
	marks := []mailbox.Rights{0, mailbox.Offered}
	for _, to := range []mailbox.Grantee{inPerson, {Group: mailbox.Anyone}} {
		for _, first := range marks {
			for _, second := range marks {
				other := grantTo(to, mailbox.RightRead|second)
				other.Mailbox = mailbox.ID{2}
				table := tableOf(grantTo(inPerson, mailbox.RightRead|first), other)
				if shown := len(table.Owners(guest)) == 1; shown != (first&second == 0) {
					t.Errorf("marks %d and %d, the second for %+v: shown: %t", first, second, to, shown)
				}
			}
		}
	}
}

func TestKeeper(t *testing.T) {
	got := fmt.Sprint(
		IsKeeper(mailbox.User{Name: "shared@a.example"}),
		IsKeeper(mailbox.User{Name: "shared@a.example", Password: "hash"}),
		IsKeeper(mailbox.User{Name: "alice@a.example"}),
	)
	if got != "true false false" {
		t.Errorf("a keeper, a person with this name, and another user: %s", got)
	}
	for _, c := range []struct {
		admin  mailbox.AccountID
		rights mailbox.Rights // of a stranger
		owners int
	}{{guest.Account, mailbox.RightRead, 1}, {guest.Account, 0, 0}, {owner, mailbox.RightRead, 0}} {
		g := grantTo(mailbox.Grantee{Group: "stranger"}, c.rights)
		g.OwnerName = "shared"
		if got := tableOf(g).Owners(User{Account: c.admin, Name: "root", Admin: true}); len(got) != c.owners {
			t.Errorf("%+v: an administrator sees %v", c, got)
		}
	}
}

// TestGrantsThatOfferNothing: owners do not see their own mailboxes twice, and an answer is no right.
func TestGrantsThatOfferNothing(t *testing.T) {
	public := tableOf(grantTo(mailbox.Grantee{Group: mailbox.Anyone}, mailbox.RightRead))
	if offers := public.Offers(User{Account: owner, Name: "owner"}); len(offers) > 0 {
		t.Errorf("the owner gets the offers %v", offers)
	}
	if rights := public.Rights(guest, mailbox.AccountID{}, mailbox.ID{9}); rights != 0 {
		t.Errorf("got %q for an unknown owner", rights)
	}
	answered := tableOf(grantTo(mailbox.Grantee{User: guest.Account}, mailbox.Accepted|mailbox.RightRead))
	if rights := answered.Rights(guest, owner, box); rights != 0 {
		t.Errorf("an answer gives %q", rights)
	}
}
