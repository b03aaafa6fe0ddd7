package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
)

func (a *app) userLock() *cobra.Command {
	return &cobra.Command{
		Use:   "lock NAME",
		Short: "Refuse a user's logins, but go on delivering their mail",
		Long: `Refuse a user's logins by all methods, and end the user's connections on all nodes within a
second. Mail is still delivered, and administrators can still log in for the user.

This works for users of a login source too. A password that a backend checks stays valid.

Only "imapd user enable" lifts the lock. A new password or an import does not.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			locked, err := a.do(admin.LockUser{User: args[0]})
			if err != nil {
				return err
			}
			if locked.Created {
				a.warn(args[0] + " had no account yet, and now has a locked one: check the spelling")
			}
			a.warnAfterLock(args[0])
			return a.tellLoggedOut(args[0])
		},
	}
}

func (a *app) userDisable() *cobra.Command {
	return &cobra.Command{
		Use:   "disable NAME",
		Short: "Refuse a user's logins, and defer their mail",
		Long: `Refuse a user's logins, and end all connections of the user on all nodes within a second.

New mail is refused with a temporary error, so senders keep it and try again, usually
for some days. Stored mail is kept. To go on receiving mail, use "imapd user lock" instead.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.change(admin.SetDisabled{User: args[0], Disabled: true}); err != nil {
				return err
			}
			a.warnAfterLock(args[0])
			return a.tellLoggedOut(args[0])
		},
	}
}

func (a *app) userEnable() *cobra.Command {
	return &cobra.Command{
		Use:   "enable NAME",
		Short: "Let a user log in and receive mail again",
		Long:  "Let a disabled or locked user log in and receive mail again.",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.change(admin.SetDisabled{User: args[0], Disabled: false})
		},
	}
}

// loginRoute returns the route of a user for warnings, and the zero route after an error.
func (a *app) loginRoute(user string) admin.LoginRoute {
	route, _ := a.do(admin.GetLoginRoute{User: user}) // the command itself has succeeded
	return route
}

// warnOfAll prints the notes that are not empty.
func (a *app) warnOfAll(notes ...string) {
	for _, note := range notes {
		if note != "" {
			a.warn(note)
		}
	}
}

// warnAfterLock names the access that a locked or disabled user keeps.
func (a *app) warnAfterLock(user string) {
	route := a.loginRoute(user)
	a.warnOfAll(route.OtherAccessNotes(user)...)
	a.warnOfAll(route.BackendNote(a.normalized(user)))
	a.warnOfForwardings(user)
}

// warnOfRemainingAccess names the access to a user's mail that a kick leaves.
func (a *app) warnOfRemainingAccess(user string) {
	left, err := a.do(admin.GetRemainingAccess{User: user})
	if err != nil {
		a.warn(fmt.Sprintf("cannot check for app passwords and other names of %s: %v", user, err))
	}
	a.warnOfAll(left.Notes()...)
	a.warnOfAll(a.loginRoute(user).OtherAccessNotes(user)...)
}

// warningOfBackend makes a command print a note on the route of the user in its first argument.
func (a *app) warningOfBackend(cmd *cobra.Command, note func(admin.LoginRoute, string) string) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		if err == nil {
			user := a.normalized(args[0])
			a.warnOfAll(note(a.loginRoute(user), user))
		}
		return err
	}
	return cmd
}
