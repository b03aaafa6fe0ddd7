package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/addresslist"
	"github.com/starling-mail/starling/internal/admin/sievescripts"
	"github.com/starling-mail/starling/mailbox"
)

// somebodyElse returns the name of the user in the form. It refuses the administrator's own name.
func (v *visit) somebodyElse() (string, error) {
	u, err := v.findUser(v.r, v.field("user"))
	if err == nil && u.Account == v.user.Account {
		err = refuse(mailbox.Cannot, "you cannot do this to yourself")
	}
	return u.Name, err
}

func (v *visit) removeUser() (string, error) {
	u, err := v.findUser(v.r, v.field("user"))
	if err != nil {
		return "", err
	}
	remove := func() error { return change(v, admin.RemoveUser{User: v.field("user")}) }
	names := append([]string{u.Name}, u.Aliases...)
	note, err := v.releaseNames(u.Name, names, remove)
	return v.field("user") + " is removed." + note + v.rightsLeft(names...), err
}

// rightsLeft returns a note on the rights that removed names still have on mailboxes, or "".
func (v *visit) rightsLeft(names ...string) string {
	list, err := do(v, admin.ListVacantRights{})
	if err != nil {
		return " Whether the names still have rights on mailboxes cannot be checked at the moment."
	}
	list = slices.DeleteFunc(list, func(r admin.VacantRights) bool { return !slices.Contains(names, r.Who) })
	if len(list) == 0 {
		return ""
	}
	first := list[0] // the note must fit into a cookie
	text := " " + first.Who + " still has rights on the mailbox “" + first.Mailbox + "” of " + first.Owner
	if len(list) > 1 {
		text += " (" + plural(len(list), "grant") + " in all)"
	}
	return text + ". The next user with this name gets them, unless you run “imapd acl delete”."
}

func (v *visit) restoreUser() (string, error) {
	removed, err := do(v, admin.ListRemoved{})
	if err != nil {
		return "", err
	}
	u, err := do(v, admin.RestoreUser{User: v.field("user")})
	if err != nil {
		return "", err
	}
	restored := sievescripts.Restored{Former: u.Name, Name: u.Name, Aliases: u.Aliases}
	for _, former := range removed {
		if former.Name == u.Name {
			restored.Removed = former.Removed
		}
	}
	note, err := v.restoreScripts(restored)
	return u.Name + " is restored." + note, err
}

func (v *visit) addAlias() (string, error) {
	origin, err := do(v, admin.Origin{User: v.field("user")})
	if err != nil {
		return "", err
	}
	added := addresslist.Split(v.field("alias"))
	if err := v.claimNames(origin, added...); err != nil {
		return "", err
	}
	text := "The alias is added."
	if len(added) > 1 {
		text = "The aliases are added."
	}
	return text, v.changeAliases(func(list []string) []string { return append(list, added...) })
}

func (v *visit) removeAlias() (string, error) {
	alias := v.field("alias")
	u, err := v.findUser(v.r, v.field("user"))
	if err != nil || !slices.Contains(u.Aliases, alias) { // the name may be that of another user
		return "The alias is removed.", err
	}
	_, err = v.releaseNames(u.Name, []string{alias}, func() error {
		return v.changeAliases(func(list []string) []string {
			return slices.DeleteFunc(list, func(a string) bool { return a == alias })
		})
	})
	return "The alias is removed." + v.rightsLeft(alias), err
}

// generated returns a new password for a user, which is the same if the form comes twice.
func (v *visit) generated() string {
	_, password, _ := v.formPassword()
	return strings.ReplaceAll(password, " ", "")[:16] // otherwise it would look like an app password
}

func (v *visit) showPassword(user, password, note string) error {
	return v.show("secret", "The new password of "+user, secretPage{
		User:     user,
		Password: password,
		Text:     "Tell the user this password. It is shown only now. The user can change it on the page “My account”." + note,
		Back:     userPath(user),
	})
}

// newPassword gives a user a generated password and shows it.
func (v *visit) newPassword() error {
	user, password := v.field("user"), v.generated()
	revoked, err := v.setPassword(user, password)
	if err != nil {
		return v.backWithError(v.origin(), v.textOf(err))
	}
	return v.showPassword(user, password, revoked)
}

// newUser returns the user that the form describes, without a password.
func (v *visit) newUser() admin.NewUser {
	aliases := addresslist.Split(v.field("aliases"))
	return admin.NewUser{Name: strings.TrimSpace(v.field("user")), Aliases: aliases, Admin: v.field("administrator") != ""}
}

func newUserSubject(v *visit) (string, error) {
	n := v.newUser()
	name, err := v.o.Admin.Names.Normalize(n.Name)
	text := "the user " + name
	if n.Admin {
		text = "the administrator " + name
	}
	if len(n.Aliases) > 0 {
		text += ", also called " + strings.Join(n.Aliases, ", ")
	}
	return text, err
}

// addUser adds a user with a generated password and shows it.
func (v *visit) addUser() error {
	n := v.newUser()
	n.Password = v.generated()
	if err := v.claimNames("", append([]string{n.Name}, n.Aliases...)...); err != nil {
		return v.backWithError(v.origin(), v.textOf(err))
	}
	u, err := do(v, n)
	if mailbox.KindOf(err) == mailbox.AlreadyExists {
		// After a double click, the user exists already and has this password.
		old, missing := v.findUser(v.r, n.Name)
		if missing == nil && time.Since(old.Created) < time.Minute {
			if _, wrong := v.o.Login(v.r.Context(), v.client.address, old.Name, n.Password); wrong == nil {
				return v.showPassword(old.Name, n.Password, "")
			}
		}
	}
	v.audit("user add", cmp.Or(u.Name, n.Name), err)
	if err != nil {
		return v.backWithError(v.origin(), v.textOf(err))
	}
	return v.showPassword(u.Name, n.Password, "")
}

func aliasSubject(v *visit) (string, error) {
	alias := strings.Join(addresslist.Split(v.field("alias")), ", ")
	if alias == "" {
		return "", refuse(mailbox.Cannot, "the alias is missing")
	}
	return alias + " of " + v.field("user"), nil
}

// changeAliases changes the present aliases, because another administrator may have changed them
// since the page was loaded.
func (v *visit) changeAliases(edit func([]string) []string) error {
	u, err := v.findUser(v.r, v.field("user"))
	if err != nil {
		return err
	}
	return change(v, admin.SetAliases{User: u.Name, Aliases: edit(slices.Clone(u.Aliases))})
}
