package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
)

func (a *app) userPasswd() *cobra.Command {
	var p passwordSource
	var remove, overrideSource bool
	cmd := &cobra.Command{
		Use:   "passwd NAME",
		Short: "Change a user's password",
		Long: `Change a user's password, and end all connections that use the old one, on all nodes within a
second. The URLs by which the user lets others read messages (URLAUTH) become invalid. A locked
user stays locked.

A different password or hash also ends the app passwords that the user has made in the console, and
the command names them. Other app passwords stay valid ("imapd user app-password"), and so do the
rights of others ("imapd acl list").

The command asks for the new password, unless --random or --password-stdin is given.
` + hashHelp + `

If a login source has the user's password, change it there. With --override-source, the user gets
one in the store instead, and that source no longer affects the user's logins.

With --none, the store has no password for the user. A password in a login source is then valid.`,
		Example: `  imapd user passwd alice@example.org
  imapd user passwd alice@example.org --random`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			user := args[0]
			if remove {
				return a.changePassword(user, admin.RemovePassword{User: user})
			}
			var secret auth.Secret
			err := a.askAbout(user, func() (err error) {
				secret, err = a.secret(p)
				return err
			})
			if err != nil {
				return err
			}
			if secret.Hash != "" {
				err = a.changePassword(user, admin.SetPasswordHash{User: user, Hash: secret.Hash, OverrideSource: overrideSource})
				if err == nil {
					a.tellHash(user, secret)
				}
				return err
			}
			err = a.changePassword(user, admin.SetPassword{User: user, Password: secret.Password, OverrideSource: overrideSource})
			if err != nil {
				return err
			}
			return a.tellPassword(user, p, secret.Password)
		},
	}
	p.flags(cmd)
	cmd.Flags().BoolVar(&remove, "none", false, "remove the password from the store")
	cmd.Flags().BoolVar(&overrideSource, "override-source", false, "store a password even if a login source has one for the user")
	cmd.MarkFlagsMutuallyExclusive("none", "password-stdin", "random")
	cmd.MarkFlagsMutuallyExclusive("none", "override-source")
	return cmd
}

// changePassword sets or removes a user's password, and prints what follows from that.
func (a *app) changePassword(user string, o admin.Operation[admin.None]) error {
	before, _ := a.do(admin.ListAppPasswords{User: user}) // the change reports the same errors in its own words
	if err := a.change(o); err != nil {
		return err
	}
	if err := a.tellLoggedOut(user); err != nil {
		return err
	}
	a.tellIfRevoked(user, auth.SelfServiceNames(before))
	state := a.warnOfSource(user)
	if state.Locked {
		a.warnOfLock(state.User)
	}
	a.warnOfForwardings(user)
	return nil
}

// warnOfSource says whether a login source still decides on a user after a change of the stored password.
func (a *app) warnOfSource(user string) admin.PasswordState {
	state, err := a.do(admin.GetPasswordState{User: user})
	if err != nil { // the change itself has succeeded
		a.warn(fmt.Sprintf("cannot tell whether %s is locked, or in a login source: %v", user, err))
		return state
	}
	if note := state.SourceNote(); note != "" {
		a.warn(note)
	}
	return state
}

func (a *app) warnOfLock(user string) {
	a.warn(fmt.Sprintf(`%s stays locked until "imapd user enable %[1]s"`, user))
}

// tellIfRevoked calls tellRevoked if the user no longer has these app passwords from the console.
func (a *app) tellIfRevoked(user string, names []string) {
	if len(names) == 0 {
		return
	}
	after, err := a.do(admin.ListAppPasswords{User: user})
	if err != nil { // the change itself has succeeded
		fmt.Fprintf(a.stderr, "cannot list the app passwords that have ended: %v\n", err)
		return
	}
	if len(auth.SelfServiceNames(after)) == 0 {
		a.tellRevoked(user, names)
	}
}

// tellRevoked names the app passwords that a new password ends, if there are any.
func (a *app) tellRevoked(user string, names []string) {
	if len(names) > 0 {
		fmt.Fprintf(a.stderr, "the new password of %s ends these app passwords: %s\n", user, quoteAll(names))
	}
}

func quoteAll(names []string) string { return strings.Join(mapped(names, strconv.Quote), ", ") }
