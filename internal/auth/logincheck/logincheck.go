// Package logincheck compares the login of an open session with the user in the store. The sessions
// of all mail protocols use it, so that none has more rights than a new login.
package logincheck

import (
	"context"
	"slices"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// A Login has all facts about its user that a session keeps from its beginning.
type Login struct {
	Name    string
	Account mailbox.AccountID
	Aliases []string      // with which the client has logged in, see UsedAliases
	Admin   bool          // the session has the rights of an administrator
	Agent   *mailbox.User // the administrator who has logged in for the user, or nil
	Bridged bool          // Account is on a backend, see mailbox.User.Bridged
	// Used reports whether the client has logged in with the password of this hash. If it is nil,
	// passwords are not compared.
	Used func(hash string) bool
}

// A Verdict tells whether a login is still valid, or why not.
type Verdict int

// The verdicts.
const (
	Valid   Verdict = iota
	Unknown         // the store did not answer
	Removed
	Disabled
	Renamed
	AliasRemoved
	NewPassword // or the password was removed
	Demoted     // the user is no longer an administrator
	AgentBarred // the administrator could not log in for the user again
)

// Users finds users by their names or aliases; mailstore.Users is one.
type Users interface {
	User(ctx context.Context, name string) (mailbox.User, error)
}

// Compare tells whether the client could log in again in the same way, and would get the same
// rights. u and err are the result of looking up the user. users is asked only for an Agent.
func (l *Login) Compare(ctx context.Context, users Users, u mailbox.User, err error) Verdict {
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
		return Removed
	case err != nil:
		return Unknown
	case u.Account != l.Account && !l.Bridged:
		return Removed
	case u.Disabled:
		return Disabled
	case u.Name != l.Name:
		return Renamed
	case !containsAll(u.Aliases, l.Aliases):
		return AliasRemoved
	case l.Agent != nil && u.Admin:
		return AgentBarred
	case l.Agent != nil:
		return l.compareAgent(ctx, users)
	case u.Locked():
		return Disabled
	case !l.usedPasswordOf(&u):
		return NewPassword
	case l.Admin && !u.Admin:
		return Demoted
	}
	return Valid
}

func (l *Login) compareAgent(ctx context.Context, users Users) Verdict {
	agent, err := users.User(ctx, l.Agent.Name)
	own := Login{Name: l.Agent.Name, Account: l.Agent.Account, Admin: true, Used: l.Used}
	verdict := own.Compare(ctx, users, agent, err)
	if verdict == Valid || verdict == Unknown {
		return verdict
	}
	return AgentBarred
}

// usedPasswordOf reports whether u has the password with which the client has logged in.
func (l *Login) usedPasswordOf(u *mailbox.User) bool {
	if l.Used == nil || l.Used(u.Password) {
		return true
	}
	return slices.ContainsFunc(u.AppPasswords, func(p mailbox.AppPassword) bool { return l.Used(p.Hash) })
}

func containsAll(list, wanted []string) bool {
	for _, name := range wanted {
		if !slices.Contains(list, name) {
			return false
		}
	}
	return true
}

// UsedAliases returns the aliases of u that a client has sent as its user name or its authorization
// identity. The user name may have the form "alice*root".
func UsedAliases(u *mailbox.User, normalize func(string) (string, error), user, identity string) (used []string) {
	if len(u.Aliases) == 0 {
		return nil
	}
	if u.Agent != nil && identity == "" {
		identity, _, _ = strings.Cut(user, "*")
	}
	for _, sent := range []string{user, identity} {
		name, err := normalize(sent)
		if err == nil && slices.Contains(u.Aliases, name) {
			used = append(used, name)
		}
	}
	return used
}
