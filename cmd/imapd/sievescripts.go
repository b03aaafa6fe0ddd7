package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/sievescripts"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/internal/setup"
)

// withScripts calls change if "imapd setup --sieve" has been run. The server usually has no
// access to Dovecot's files.
func (a *app) withScripts(change func(*sievescripts.Dir) error) error {
	s := a.sieveScripts()
	if s == nil {
		return nil
	}
	if err := change(s); err != nil {
		return fmt.Errorf("the user is changed, but the Sieve scripts in %s are not; "+
			"move them yourself, or the next user of the name inherits them: %w", s.Root, err)
	}
	return nil
}

// sieveScripts returns nil if Dovecot does not filter mail for this installation.
func (a *app) sieveScripts() *sievescripts.Dir {
	c, err := a.config()
	if err != nil {
		return nil
	}
	return setup.Scripts(c, a.configFile)
}

// originOf returns the origin of a user for package sievescripts, or "". It asks only if there are
// scripts.
func (a *app) originOf(name string) string {
	if a.sieveScripts() == nil {
		return ""
	}
	origin, _ := a.do(admin.Origin{User: name}) // the user may not exist
	return origin
}

// setAsideLeftScripts moves the scripts that the server has had to leave under names without a user.
// The server refuses to give these names away until then, so a failure is only a warning.
func (a *app) setAsideLeftScripts() error {
	dir := a.sieveScripts()
	if dir == nil {
		return nil
	}
	c, err := a.control()
	if err != nil {
		return err
	}
	if err := c.SetAsideScripts(c.ctx, dir); err != nil {
		a.warn(err.Error())
	}
	return nil
}

// followScripts is withScripts after a change that takes names from users. It also frees these names.
func (a *app) followScripts(change func(*sievescripts.Dir) error) error {
	if err := a.withScripts(change); err != nil {
		return err
	}
	return a.setAsideLeftScripts()
}

// refuseAdminCatchAll returns an error if aliases would give an administrator a catch-all, although
// Dovecot filters the mail. Dovecot cannot log in for administrators.
func (a *app) refuseAdminCatchAll(name string, aliases []string) error {
	s := a.sieveScripts()
	if s == nil || !slices.ContainsFunc(aliases, func(alias string) bool { return strings.HasPrefix(alias, "*@") }) {
		return nil
	}
	u, err := a.userNamed(name)
	if err != nil || u == nil || !u.Admin {
		return err
	}
	return fmt.Errorf("%s is an administrator, for whom Dovecot cannot filter mail: give the catch-all to another user", u.Name)
}

// userNamed returns the user with this login name or alias, or nil.
func (a *app) userNamed(name string) (*admin.User, error) {
	name = a.normalized(name)
	users, err := a.do(admin.ListUsers{})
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
