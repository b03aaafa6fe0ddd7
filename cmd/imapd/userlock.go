package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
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
			locked, err := do(a, admin.LockUser{User: args[0]})
			if err != nil {
				return err
			}
			if locked.Created {
				a.warn(args[0] + " had no account yet, and now has a locked one: check the spelling")
			}
			a.warnOfRoute(args[0])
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
			if err := change(a, admin.SetDisabled{User: args[0], Disabled: true}); err != nil {
				return err
			}
			a.warnOfRoute(args[0])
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
			return change(a, admin.SetDisabled{User: args[0], Disabled: false})
		},
	}
}

// warnOfRoute names the access that the user keeps through another name, at the MTA, or at the
// Dovecot that filters mail.
func (a *app) warnOfRoute(user string) {
	route, _ := do(a, admin.GetLoginRoute{User: user}) // the command itself has succeeded
	if len(route.OtherHolders) > 0 {
		a.warn("because of strip_domain, the app passwords of " + quoteAll(route.OtherHolders) +
			` open the same account: run "imapd user lock" for these names too`)
	}
	if route.MTASubmission {
		a.warn("your MTA serves submission itself, so its open connections can go on sending: " +
			"see docs/guides/users.md#end-a-users-access")
	}
	if a.sieveScripts() != nil {
		a.warn(fmt.Sprintf(`POP3 and ManageSieve sessions at Dovecot stay open: run "doveadm kick %s"`, display.ShellWord(user)))
	}
}

// warnOfRemainingAccess names the access to a user's mail that a kick leaves.
func (a *app) warnOfRemainingAccess(user string) {
	left, err := do(a, admin.GetRemainingAccess{User: user})
	if err != nil {
		a.warn(fmt.Sprintf("cannot check for app passwords and other names of %s: %v", user, err))
	}
	if len(left.AppPasswords) > 0 {
		const format = `%s still has these app passwords: %s. "imapd user lock %[3]s" refuses them all, ` +
			`and "imapd user app-password revoke %[3]s NAME" ends one`
		a.warn(fmt.Sprintf(format, left.User, quoteAll(left.AppPasswords), display.ShellWord(left.User)))
	}
	if len(left.OtherNames) > 0 {
		a.warn("still connected, perhaps to the same account: " + quoteAll(left.OtherNames) + ". Kick these names too")
	}
	a.warnOfRoute(user)
}
