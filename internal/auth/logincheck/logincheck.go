// Package logincheck compares the login of an open session with the user in the store. The sessions
// of all mail protocols use it, so that none has more rights than a new login.
package logincheck

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// Used reports whether the client has logged in with the password of this hash.
type Used func(hash string) bool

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

// A Login has the fields of an auth.Login that decide whether it is still valid. Idle IMAP connections
// keep only these, so a new field needs a place in imapserver too.
type Login struct {
	Name        string
	Account     mailbox.AccountID
	UsedAliases []string
	Admin       bool
	Agent       *auth.Agent
	OnBackend   bool
}

// Of returns the part of a login that Compare reads.
func Of(l *auth.Login) Login {
	return Login{
		Name:        l.Name,
		Account:     l.Account,
		UsedAliases: l.UsedAliases,
		Admin:       l.Admin,
		Agent:       l.Agent,
		OnBackend:   l.OnBackend,
	}
}

// Compare tells whether the client could log in again in the same way, and would get the same
// rights. u and err are the result of looking up the user. users is asked only for an Agent. If used
// is nil, passwords are not compared.
func Compare(ctx context.Context, users Users, l Login, used Used, u mailbox.User, err error) Verdict {
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
		return Removed
	case err != nil:
		return Unknown
	case u.Account != l.Account && !l.OnBackend:
		return Removed
	case u.Disabled:
		return Disabled
	case u.Name != l.Name:
		return Renamed
	case !containsAll(u.Aliases, l.UsedAliases):
		return AliasRemoved
	case l.Agent != nil && u.Admin:
		return AgentBarred
	case l.Agent != nil:
		return compareAgent(ctx, users, l.Agent, used)
	case u.Locked():
		return Disabled
	case !hasPassword(&u, used):
		return NewPassword
	case l.Admin && !u.Admin:
		return Demoted
	}
	return Valid
}

func compareAgent(ctx context.Context, users Users, agent *auth.Agent, used Used) Verdict {
	u, err := users.User(ctx, agent.Name)
	own := Login{Name: agent.Name, Account: agent.Account, Admin: true}
	verdict := Compare(ctx, users, own, used, u, err)
	if verdict == Valid || verdict == Unknown {
		return verdict
	}
	return AgentBarred
}

// hasPassword reports whether u has the password with which the client has logged in.
func hasPassword(u *mailbox.User, used Used) bool {
	if used == nil || used(u.Hash()) {
		return true
	}
	return slices.ContainsFunc(u.AppPasswords, func(p mailbox.AppPassword) bool { return used(p.Hash) })
}

func containsAll(list, wanted []string) bool {
	for _, name := range wanted {
		if !slices.Contains(list, name) {
			return false
		}
	}
	return true
}
