package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/sievescripts"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/internal/setup"
	"github.com/starling-mail/starling/mailbox"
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
	origin, _ := do(a, admin.Origin{User: name}) // the user may not exist
	return origin
}

// setAsideLeftScripts moves the scripts that the console has had to leave under names without a user.
// It must precede each command that gives somebody a name.
func (a *app) setAsideLeftScripts() error {
	s := a.sieveScripts()
	if s == nil {
		return nil
	}
	left, err := do(a, admin.LeftScripts{})
	if mailbox.KindOf(err) == mailbox.Cannot { // the server has no store
		return nil
	}
	if err != nil || len(left) == 0 {
		return err
	}
	settled := slices.Collect(maps.Keys(left))
	users, err := do(a, admin.ListUsers{})
	if err != nil {
		return err
	}
	for _, u := range users { // an earlier version may have given the names away
		for _, name := range append(u.Aliases, u.Name) {
			delete(left, name)
		}
	}
	if err := s.RemoveEach(left); err != nil {
		return fmt.Errorf("the Sieve scripts of removed users in %s cannot be set aside; run the command as root: %w", s.Root, err)
	}
	_, err = do(a, admin.LeftScripts{Remove: settled})
	return err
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
	users, err := do(a, admin.ListUsers{})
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
