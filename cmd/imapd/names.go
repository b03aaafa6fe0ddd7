package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/addresslist"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/node"
)

// nameLists is a repeatable flag whose values are for splitNames. pflag's stringSlice would cut a display
// name at its comma.
type nameLists []string

func (l *nameLists) Type() string   { return "stringSlice" }
func (l *nameLists) String() string { return strings.Join(*l, ",") }

func (l *nameLists) Set(value string) error {
	if value != "" { // scripts may always pass the flag
		*l = append(*l, value)
	}
	return nil
}

// splitNames returns the names in arguments or in the values of a flag. Each may be a list, such as
// a@example.org,b@example.org.
func (a *app) splitNames(args []string) (names []string, err error) {
	for _, arg := range args {
		list := addresslist.Split(arg)
		isPlain := len(list) == 1 && list[0] == arg
		if !isPlain && a.isStoredName(arg) {
			list = []string{arg}
		}
		if isAmbiguous(arg, list) {
			a.warn(display.Printable(fmt.Sprintf("%q is read as %s", arg, strings.Join(list, " "))))
		}
		names = append(names, list...)
	}
	if len(names) == 0 && len(args) > 0 { // no names would mean all users, or remove all aliases
		return nil, usageErrorf("%q contains no name", strings.Join(args, " "))
	}
	return names, nil
}

// splitAddresses is splitNames for the users of backends, whose names may contain separators. So only an
// argument with several addresses is a list.
func splitAddresses(args []string) (names []string) {
	for _, arg := range args {
		if strings.Count(arg, "@") > 1 {
			names = append(names, addresslist.Split(arg)...)
		} else {
			names = append(names, arg)
		}
	}
	return names
}

// isAmbiguous reports whether the words of a display name and short user names may have been confused.
func isAmbiguous(text string, names []string) bool {
	hasDomain := func(name string) bool { return strings.Contains(name, "@") }
	lacksDomain := func(name string) bool { return !hasDomain(name) }
	isMixed := slices.ContainsFunc(names, hasDomain) && slices.ContainsFunc(names, lacksDomain)
	return isMixed || strings.Contains(text, "<") && strings.Contains(text, ",")
}

// isStoredName reports whether a text that looks like a list is one name of a user, such as
// lee,bob@example.org from a login source. A text with several addresses is always a list.
func (a *app) isStoredName(text string) bool {
	if text == "" || strings.Count(text, "@") > 1 {
		return false
	}
	u, _ := a.userNamed(text) // the command itself reports a failing store
	return u != nil
}

// reportingVacantRights makes a command warn of the rights of the names that it takes from users.
// The next user with such a name would get them.
func (a *app) reportingVacantRights(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		before, beforeErr := a.do(admin.ListVacantRights{})
		err := run(cmd, args)
		if beforeErr != nil { // the command has reported it
			return err
		}
		after, afterErr := a.do(admin.ListVacantRights{})
		if afterErr != nil && err == nil {
			a.warn("cannot check whether removed names still have rights on mailboxes: " + afterErr.Error())
		}
		known := make(map[admin.VacantRights]bool, len(before))
		for _, r := range before {
			known[r] = true
		}
		for _, r := range after {
			if !known[r] {
				a.warn(display.Printable(vacantText(r)))
			}
		}
		return err
	}
	return cmd
}

func vacantText(r admin.VacantRights) string {
	const format = `%[1]s still has the rights %[2]s on the mailbox %[3]q of %[4]s, and the next user with this name gets them; ` +
		`"imapd acl delete" removes them`
	return fmt.Sprintf(format, r.Who, r.Rights, r.Mailbox, r.Owner)
}

// userNamed returns the user with this login name or alias, or nil.
func (a *app) userNamed(name string) (*admin.User, error) {
	name = a.normalized(name)
	users, err := a.do(admin.ListUsers{Named: name})
	for _, u := range users {
		if u.Name == name || slices.Contains(u.Aliases, name) {
			return &u, nil
		}
	}
	return nil, err
}

// normalized returns a name as the store has it, or unchanged if it is invalid.
func (a *app) normalized(name string) string {
	c, err := a.config()
	if err != nil {
		return name
	}
	names, err := node.Normalizer(c)
	if err != nil {
		return name
	}
	normal, err := names.Normalize(name)
	if err != nil {
		return name
	}
	return normal
}
