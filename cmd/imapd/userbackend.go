package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
)

// warningOfBackend makes a command that changes the logins of a user in the store warn if a backend
// decides them. This is no error, because accounts are prepared before a migration.
func (a *app) warningOfBackend(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		if err == nil {
			a.warnOfBackend(cmd.Name(), a.normalized(args[0]))
		}
		return err
	}
	return cmd
}

// warnOfBackend takes the last word of the command's name.
func (a *app) warnOfBackend(command, user string) {
	c, err := a.config()
	if err != nil || len(c.Upstreams) == 0 {
		return
	}
	i := c.Upstream(user)
	server, err := do(a, admin.ServerOf{User: user}) // only a running node knows of migrations
	if err == nil {
		i = slices.IndexFunc(c.Upstreams, func(u config.Upstream) bool { return u.Name == server.Upstream })
	}
	if i < 0 || c.Upstreams[i].Login == config.LoginOAuth { // the store has the app passwords of such a backend
		return
	}
	u := &c.Upstreams[i]
	if u.MasterAppPasswords() && command != "passwd" {
		if u.AppPasswords == config.AppPasswordsAllow && command != "add" {
			a.warn(fmt.Sprintf("this ends only the app passwords of %s: the backend %s checks the user's own password", user, u.Name))
		}
		return
	}
	const format = "this changes no login of %s: the backend %s decides them, until the user is migrated to the built-in store"
	a.warn(fmt.Sprintf(format, user, u.Name))
}
