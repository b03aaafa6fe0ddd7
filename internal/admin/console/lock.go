package console

import (
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// lockDetails precedes the general effect of locking or disabling, if that does not hold for this user.
func (v *request) lockDetails() (string, error) {
	route, err := do(v, admin.GetLoginRoute{User: v.field("user")})
	if err != nil || route.Backend == "" {
		return "", err
	}
	return "The backend " + route.Backend + " checks the user's own password, and receives the mail. " +
		"So the following holds only for the app passwords that Starling keeps.", nil
}

// reconnectDetails says where to lock a user whose mail programs must stay away.
func (v *request) reconnectDetails() (string, error) {
	const text = "Mail programs may connect again immediately. To prevent this, lock the user"
	route, err := do(v, admin.GetLoginRoute{User: v.field("user")})
	if err != nil {
		return "", err
	}
	if route.Backend != "" {
		return text + " on the backend.", nil
	}
	_, err = v.findUser(v.r, v.field("user"))
	if mailbox.KindOf(err) == mailbox.NonExistent { // so the console cannot lock the user
		return text + " on the backend, or in the login source.", nil
	}
	return text + ".", nil
}

func (v *request) lockUser() (string, error) {
	_, err := do(v, admin.LockUser{User: v.field("user")})
	return "The user is locked." + v.routeNote(v.field("user")), err
}

func (v *request) disableUser() (string, error) {
	err := change(v, admin.SetDisabled{User: v.field("user"), Disabled: true})
	return "The user is disabled." + v.routeNote(v.field("user")), err
}

// routeNote returns sentences on the other servers at which a user keeps access, or "".
func (v *request) routeNote(user string) (note string) {
	route, _ := do(v, admin.GetLoginRoute{User: user}) // it fails only for an invalid name
	if route.Backend != "" {
		note += " The backend " + route.Backend + " checks the user's own password, which stays valid until you change it there."
	}
	if len(route.OtherHolders) > 0 {
		note += " The app passwords of " + strings.Join(route.OtherHolders, ", ") + " open the same account."
	}
	if route.MTASubmission {
		note += " Connections that are open at your MTA can go on sending."
	}
	if v.o.Scripts != nil && v.o.Scripts() != nil {
		note += " POP3 and ManageSieve sessions at Dovecot stay open until you run “doveadm kick”."
	}
	return note
}

// remainingAccessNote returns sentences on the access that ending a user's connections leaves, or "".
func (v *request) remainingAccessNote(user string) (note string) {
	left, err := do(v, admin.GetRemainingAccess{User: user})
	if err != nil {
		return " Whether the user has app passwords, or clients under other names, cannot be checked at the moment."
	}
	if len(left.AppPasswords) > 0 {
		note += " The user still has " + plural(len(left.AppPasswords), "app password") + "."
	}
	if len(left.OtherNames) > 0 {
		const most = 5 // the note must fit into a cookie
		names := left.OtherNames[:min(len(left.OtherNames), most)]
		note += " Still connected, perhaps to the same account: " + strings.Join(names, ", ") + "."
	}
	return note + v.routeNote(user)
}
