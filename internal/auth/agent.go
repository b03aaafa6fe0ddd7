package auth

import (
	"context"
	"slices"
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

// mayActForOther reports whether the client may want to log in for another user.
func (c Credentials) mayActForOther() bool { return c.Identity != "" && c.Identity != c.User }

// isCurrent reports whether a login from the cache may act for others: the store must still have the same
// password, names and role. This needs a query, but no hash.
func (a *Authenticator) isCurrent(ctx context.Context, cached mailbox.User) (bool, error) {
	if !cached.Admin {
		return true, nil // actFor refuses it
	}
	u, err := a.o.Users.User(ctx, cached.Name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	sameUser := u.Account == cached.Account && u.Name == cached.Name && slices.Equal(u.Aliases, cached.Aliases)
	return sameUser && u.Password == cached.Password && u.Admin && u.MayLogIn(), nil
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
