package console

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// generated returns a new password for a user, which is the same if the form comes twice.
func (v *request) generated() string {
	_, password, _ := v.formPassword()
	return strings.ReplaceAll(password, " ", "")[:16] // otherwise it would look like an app password
}

// hasGenerated reports whether a user's password is the result of generated.
func (v *request) hasGenerated(u mailbox.User) (bool, error) {
	right, err := v.o.Hasher.Verify(v.r.Context(), u.Hash(), v.generated())
	if mailbox.KindOf(err) == mailbox.Corrupt { // the user has no password
		return false, nil
	}
	return right, err
}

// seenPassword identifies a user's present password, and tells nothing about it.
func (v *request) seenPassword(u mailbox.User) string { return v.derive("password " + u.Password) }

// notePassword adds the field "seen" to the question, so that its answer replaces only this password.
func (v *request) notePassword() (string, error) {
	u, err := v.findUser(v.r, v.field("user"))
	if err != nil {
		return "", err
	}
	v.r.PostForm.Set("seen", v.seenPassword(u))
	state, err := v.do(admin.GetPasswordState{User: u.Name})
	if err != nil || state.Stored || state.Source == "" {
		return "", err
	}
	const format = "If the login source %s has this user, it will no longer affect the user's logins."
	return fmt.Sprintf(format, state.Source), state.CheckNewPassword()
}

// passwordNote returns sentences on a user's lock and login source after a new password, or "".
func (v *request) passwordNote(user string) (note string) {
	state, err := v.do(admin.GetPasswordState{User: user})
	if err != nil {
		return " Whether the user is locked, or in a login source, cannot be checked at the moment."
	}
	if text := state.SourceNote(); text != "" {
		note += " Note: " + text + "."
	}
	if state.Disabled {
		note += " The user stays disabled until you choose “Enable”."
	} else if state.Locked {
		note += " The user stays locked until you choose “Enable”."
	}
	return note
}

// newPassword gives a user a generated password and shows it.
func (v *request) newPassword() error {
	u, err := v.findUser(v.r, v.field("user"))
	if err != nil {
		return err
	}
	if v.field("seen") != v.seenPassword(u) { // usually by the same form
		return v.toGeneratedPassword(u.Name, "")
	}
	revoked, err := v.setPassword(u.Name, v.generated())
	if err != nil {
		return err
	}
	if u.Account == v.user.Account { // the login has ended, so no further page can show it
		v.notice = notice{Text: revoked}
		return v.showPassword(u.Name)
	}
	return v.toGeneratedPassword(u.Name, revoked)
}

// toGeneratedPassword redirects to the page that shows the form's password, so that a reload changes nothing.
func (v *request) toGeneratedPassword(user, note string) error {
	query := url.Values{"form": {v.field("form")}, "user": {user}}
	return v.back("/new-password?"+query.Encode(), notice{Text: note})
}

// generatedPassword shows the password that a form of this login has generated, while it is valid.
func (v *request) generatedPassword() error {
	u, err := v.findUser(v.r, v.query("user"))
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return v.searchUsers(v.query("user"))
	}
	if err != nil {
		return err
	}
	isValid, err := v.hasGenerated(u)
	if err != nil {
		return err
	}
	if !isValid {
		text := "The password of " + u.Name + " was changed meanwhile. It stays as it is, and cannot be shown."
		return v.back(userPath(u.Name), notice{Text: text})
	}
	return v.showPassword(u.Name)
}

func (v *request) showPassword(user string) error {
	return v.show("secret", "The new password of "+user, secretPage{
		User:     user,
		Password: v.generated(),
		Text:     "Tell the user this password now, and log out if others use this browser. The user can change it on the page “My account”.",
		Back:     userPath(user),
	})
}
