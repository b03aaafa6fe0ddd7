package console

import (
	"slices"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// checkAccount returns an error unless name is still the name of the account that the form's page has
// shown, which is in the field "account". The error is of kind NonExistent if that account was removed
// and nobody has its name. Forms for the users of backends have no account.
func (v *request) checkAccount(name string) error {
	shown := v.field("account")
	if shown == "" {
		return nil
	}
	const unchanged = ", so nothing was changed"
	u, err := v.findUser(v.r, name)
	switch {
	case err != nil && mailbox.KindOf(err) != mailbox.NonExistent:
		return err
	case err == nil && u.Account.String() != shown:
		return refuse(mailbox.InUse, "the name "+name+" belongs to another account than on the page that you used"+unchanged)
	case err == nil && u.Name == name:
		return nil
	}
	users, err := do(v, admin.ListUsers{})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(users, func(u admin.User) bool { return u.Account.String() == shown })
	if i < 0 {
		return refuse(mailbox.NonExistent, "the user "+name+" no longer exists"+unchanged)
	}
	return refuse(mailbox.InUse, "the user "+name+" was renamed to "+users[i].Name+unchanged)
}
