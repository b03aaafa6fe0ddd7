package sharing

import (
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// Revocations returns the further changes by which all names of a user lose the rights that c takes
// from one of them. A user can have rights by the account, by each alias, and by the login name if
// they were given before the account existed.
func (t *Table) Revocations(u User, c mailbox.RightsChange) (list []mailbox.RightsChange) {
	taken := c.Remove &^ c.Add & mailbox.AllRights
	for _, g := range t.Grants(c.Mailbox) {
		if g.To == c.To || g.Rights&taken == 0 || !u.is(g.To) {
			continue
		}
		more := mailbox.RightsChange{Mailbox: c.Mailbox, Owner: c.Owner, To: g.To, Remove: taken}
		if g.Rights&^taken&mailbox.AllRights == 0 {
			more.Remove |= mailbox.Offered
		}
		list = append(list, more)
	}
	return list
}

// is reports whether a grantee stands for this user alone.
func (u *User) is(g mailbox.Grantee) bool {
	if g.Group == "" {
		return g.User == u.Account
	}
	return !mailbox.IsGroup(g.Group) && (g.Group == u.Name || slices.Contains(u.Aliases, g.Group))
}
