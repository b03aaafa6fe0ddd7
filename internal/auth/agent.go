package auth

import (
	"context"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// splitAgent separates the two names in "alice*root": the administrator root logs in for alice.
// Many mail programs cannot send an authorization identity, and Dovecot accepts this form too.
func (a *Authenticator) splitAgent(c Credentials) Credentials {
	user, agent, ok := strings.Cut(c.User, "*")
	if !ok || user == "" || agent == "" || !a.o.AdminLogin || c.Identity != "" {
		return c
	}
	name, err := a.o.Names.Normalize(c.User)
	if err == nil && a.isUpstream(name) {
		return c // the backend may know this form too
	}
	c.Identity = user
	c.User = agent
	return c
}

// actFor returns the user with the name identity, if the user u may act for this user: only
// administrators may act for others, and not for other administrators. Otherwise the error is of
// kind NoPerm.
func (a *Authenticator) actFor(ctx context.Context, u mailbox.User, identity string) (mailbox.User, error) {
	if !a.o.AdminLogin || !u.Admin {
		return mailbox.User{}, errMayNotAct
	}
	name, err := a.identityName(ctx, identity)
	if err != nil {
		return mailbox.User{}, err
	}
	user, err := a.o.Users.User(ctx, name) // also a user who has left a source of users
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent, err == nil && (user.Admin || a.hasOAuthBridge(user.Name)):
		return mailbox.User{}, errMayNotAct
	case err != nil:
		return mailbox.User{}, err
	case user.Disabled:
		return mailbox.User{}, ErrDisabled
	}
	// The server ends a connection when the hash in Password is no longer valid. This must depend
	// on the administrator's password, not on the user's.
	user.Password = u.Password
	user.AppPasswords = nil
	user.Agent = &mailbox.User{Name: u.Name, Account: u.Account}
	return user, nil
}
