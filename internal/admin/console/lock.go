package console

import (
	"slices"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// lockDetails precedes the general effect of locking or disabling, if that does not hold for this user.
func (v *request) lockDetails() (string, error) {
	route, err := v.do(admin.GetLoginRoute{User: v.field("user")})
	if err != nil || route.Backend == "" {
		return "", err
	}
	return "The backend " + route.Backend + " checks the user's own password, and receives the mail. " +
		"So the following holds only for the app passwords that Starling keeps.", nil
}

// reconnectDetails says where to lock a user whose mail programs must stay away.
func (v *request) reconnectDetails() (string, error) {
	const text = "Mail programs may connect again immediately. To prevent this, lock the user"
	route, err := v.do(admin.GetLoginRoute{User: v.field("user")})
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
	_, err := v.do(admin.LockUser{User: v.field("user")})
	v.warnOfForwardings(v.field("user"))
	return "The user is locked." + v.lockNote(v.field("user")), err
}

func (v *request) disableUser() (string, error) {
	err := v.change(admin.SetDisabled{User: v.field("user"), Disabled: true})
	v.warnOfForwardings(v.field("user"))
	return "The user is disabled." + v.lockNote(v.field("user")), err
}

// lockNote returns sentences on the access that a locked or disabled user keeps, or "".
func (v *request) lockNote(user string) string {
	route, _ := v.do(admin.GetLoginRoute{User: user}) // it fails only for an invalid name
	return sentences(user, append([]string{route.BackendNote(user)}, route.OtherAccessNotes(user)...))
}

// remainingAccessNote returns sentences on the access that ending a user's connections leaves, or "".
func (v *request) remainingAccessNote(user string) string {
	left, err := v.do(admin.GetRemainingAccess{User: user})
	if err != nil {
		return " Whether the user has app passwords, or clients under other names, cannot be checked at the moment."
	}
	route, _ := v.do(admin.GetLoginRoute{User: user}) // it fails only for an invalid name
	// The lists of names come last, because a long notice is cut off.
	return sentences(left.User, slices.Concat([]string{route.OwnPasswordNote()}, route.OtherAccessNotes(user), left.Notes()))
}

// sentences joins the notes on a user that are not empty. Each has a space before it.
func sentences(user string, notes []string) (text string) {
	for _, note := range notes {
		if note != "" {
			text += " " + sentence(note, user)
		}
	}
	return text
}
