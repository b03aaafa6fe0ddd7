package console

import (
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/mailbox"
)

// removedUsers returns the users who can be restored, and have a name or alias that has accepts.
func (v *request) removedUsers(has func(name string) bool) ([]admin.RemovedUser, error) {
	if v.o.Operator != nil {
		return nil, nil
	}
	list, err := v.do(admin.ListRemoved{})
	if mailbox.KindOf(err) == mailbox.Cannot { // this kind of store keeps none
		return nil, nil
	}
	return slices.DeleteFunc(list, func(u admin.RemovedUser) bool {
		return u.Until.Before(time.Now()) || !has(u.Name) && !slices.ContainsFunc(u.Aliases, has)
	}), err
}

// describeRemoved tells a removed user from others with the same name.
func describeRemoved(u admin.RemovedUser) string {
	return "removed at " + u.Removed.UTC().Format(time.DateTime) + " UTC, with " + plural(int(u.Messages), "message") + " of " + size(u.Storage)
}

// formerOwners returns a note on the removed users who had one of these normalised names, or "".
func (v *request) formerOwners(names []string) (string, error) {
	removed, err := v.removedUsers(func(name string) bool { return slices.Contains(names, name) })
	if len(removed) == 0 {
		return "", err
	}
	var owners []string
	for _, u := range removed {
		owners = append(owners, u.Name+" ("+describeRemoved(u)+")")
	}
	return "A removed user had this name: " + display.Enumerate(owners) + ". " +
		"To get that mail back, cancel, and restore the user under “Removed users” instead.", nil
}

// chosenRemoved returns the removed user in the row of the form.
func (v *request) chosenRemoved() (admin.RemovedUser, error) {
	id := v.field("id")
	list, err := v.do(admin.ListRemoved{})
	if err != nil {
		return admin.RemovedUser{}, err
	}
	if i := slices.IndexFunc(list, func(u admin.RemovedUser) bool { return u.ID == id }); i >= 0 {
		return list[i], nil
	}
	if u, err := v.findUser(v.r, v.field("user")); err == nil && u.Account.String() == id {
		return admin.RemovedUser{}, doneAlready(u.Name + " is restored.")
	}
	return admin.RemovedUser{}, refuse(mailbox.NonExistent, "this user can no longer be restored")
}

func (v *request) restoreDetails() (string, error) {
	removed, err := v.chosenRemoved()
	if err != nil {
		return "", err
	}
	if owner, err := v.findUser(v.r, removed.Name); err == nil {
		return "", refuse(mailbox.AlreadyExists, "the name "+removed.Name+" is taken by the present user "+owner.Name+": free it first, or run "+
			"“imapd user restore "+display.ShellWord(removed.Name)+" --id "+removed.ID+" --as NAME”")
	}
	taken := slices.DeleteFunc(slices.Clone(removed.Aliases), func(alias string) bool {
		_, err := v.findUser(v.r, alias)
		return err != nil
	})
	return "This is the account that was " + describeRemoved(removed) + "." + v.takenAliases(taken), nil
}

// takenAliases returns a note on the aliases that a restored user does not get back, or "".
func (v *request) takenAliases(aliases []string) string {
	if len(aliases) == 0 {
		return ""
	}
	return " Aliases that other users have taken are left out. " + v.mailFor(aliases, nil, "still")
}

func (v *request) restoreUser() (string, error) {
	removed, err := v.chosenRemoved()
	if err != nil {
		return "", err
	}
	u, err := v.do(admin.RestoreUser{User: removed.Name, ID: removed.ID})
	if err != nil {
		return "", err
	}
	taken := slices.DeleteFunc(removed.Aliases, func(alias string) bool { return slices.Contains(u.Aliases, alias) })
	text := u.Name + " is restored."
	switch {
	case u.Disabled:
		text += " The user is still disabled: nobody can log in, and new mail waits."
	case u.Locked:
		text += " The user is still locked: mail arrives, but nobody can log in."
	}
	v.warnOfForwardings(u.Name)
	return text + v.takenAliases(taken), nil
}
