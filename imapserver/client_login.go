package imapserver

import (
	"context"
	"slices"

	"github.com/emersion/go-sasl"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/logincheck"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// This file has the user of a client, and decides whether its login is still valid.

// A connUser has the fields of an auth.Login that a connection keeps. The whole value would make idle
// connections larger.
type connUser struct {
	Name    string
	Account mailbox.AccountID
	Admin   bool
	Agent   *auth.Agent
	aliases *connAliases // nil if the user had none at the login
	// appPassword is the one with which the client has logged in, or nil.
	appPassword *mailbox.AppPassword
}

func newConnUser(l *auth.Login) connUser {
	return connUser{
		Name:    l.Name,
		Account: l.Account,
		Admin:   l.Admin,
		Agent:   l.Agent,
		aliases: newConnAliases(l.Aliases, l.UsedAliases),

		appPassword: l.AppPassword,
	}
}

// appPasswordName returns the name of the app password with which the client has logged in, or "".
func (c *client) appPasswordName() string {
	if c.user.appPassword == nil {
		return ""
	}
	return c.user.appPassword.Name
}

// agentName returns the name of the administrator who has logged in for the user, or "".
func (c *client) agentName() string {
	if c.user.Agent == nil {
		return ""
	}
	return c.user.Agent.Name
}

// mechanisms returns the SASL mechanisms that this client can use.
func (c *client) mechanisms() []string {
	list := c.srv.opts.Auth.Mechanisms()
	_, canBind := c.stream.TLS() // not to TLS that ends at a load balancer
	if i := slices.Index(list, auth.SCRAM); i >= 0 && canBind {
		list = slices.Insert(slices.Clone(list), i, auth.SCRAMPlus)
	}
	if c.clientUser() != "" {
		list = append(slices.Clone(list), sasl.External)
	}
	return list
}

// clientUser returns the name of the user whom the client's certificate names, or "".
func (c *client) clientUser() string {
	state, ok := c.stream.TLS()
	if !ok || c.srv.opts.ClientUser == nil {
		return ""
	}
	if c.certified == nil {
		name, err := c.srv.opts.ClientUser(state)
		if err != nil {
			c.log(c.srv.opts.Log.Info()).Err(err).Msg("client certificate refused")
		}
		c.certified = &name
	}
	return *c.certified
}

func (c *client) normalize(name string) (string, error) {
	if c.srv.opts.Names == nil {
		return name, nil
	}
	return c.srv.opts.Names.Normalize(name)
}

// loginCtx returns the context for work that is no part of a command's answer. It names the client's credential,
// so that a backend does the work with the rights of this login.
func (c *client) loginCtx() context.Context {
	return c.trace.Current().Context(mailbox.WithCredential(c.srv.commands, c.credential))
}

// asActor returns a context for deletions by this client. Stores record the user, address and program
// with deleted mail.
func (c *client) asActor(ctx context.Context) context.Context {
	who := c.user.Name
	if agent := c.agentName(); agent != "" {
		who = agent + " for " + who
	}
	if c.remote.IsValid() {
		who += " from " + c.remote.String()
	}
	if program := c.clientName(); program != "" {
		who += " (" + program + ")"
	}
	return mailstore.WithActor(ctx, who)
}

// passwordInStore reports whether the store decides on the client's login. This is so for local
// users, even if a source or a token has verified them, and for bridged ones.
func (c *client) passwordInStore() bool { return c.stored != nil }

// bridged reports whether the client has logged in to a backend with an app password.
func (c *client) bridged() bool { return c.passwordInStore() && c.credential != nil }

// localUser reports whether the store has both the user and the user's mail.
func (c *client) localUser() bool { return c.passwordInStore() && !c.bridged() }

// leaveIfOutdated makes the connection end if its client could not log in again in the same way. u
// and err are the result of looking up the user's name in the store.
func (c *client) leaveIfOutdated(u mailbox.User, err error) bool {
	why := c.outdated(u, err)
	return why != nil && c.disconnectNow(why)
}

// outdated returns the BYE for a login that is no longer valid, otherwise nil. The caller must end
// the connection with it.
func (c *client) outdated(u mailbox.User, err error) *byeError {
	return c.compareUser(u, err, c.loggedInWith)
}

// compareUser is outdated with another comparison of passwords.
func (c *client) compareUser(u mailbox.User, err error, used logincheck.Used) *byeError {
	return c.applyVerdict(c.checkLogin(u, err, used), &u)
}

// applyVerdict returns the BYE for a result of checkLogin, or nil. A connection that stays loses the
// aliases that u does not have.
func (c *client) applyVerdict(verdict logincheck.Verdict, u *mailbox.User) *byeError {
	if verdict == logincheck.NewPassword && c.user.appPassword != nil {
		if c.user.appPassword.SelfService {
			return errOwnAppPassword
		}
		return errAppPassword
	}
	why := byeOf(verdict)
	if why == nil && c.dropAliases(u.Aliases) {
		return errAlias
	}
	return why
}

// checkLogin compares the login with u, and changes nothing.
func (c *client) checkLogin(u mailbox.User, err error, used logincheck.Used) logincheck.Verdict {
	login := logincheck.Login{
		Name:        c.user.Name,
		Account:     c.user.Account,
		UsedAliases: c.user.aliases.usedForLogin(),
		Admin:       c.user.Admin,
		Agent:       c.user.Agent,
		OnBackend:   c.bridged(),
	}
	return logincheck.Compare(c.loginCtx(), c.srv.opts.Store, login, used, u, err)
}

// dropAliases takes the aliases from the connection that its user no longer has. It reports whether
// one of them has rights on a mailbox, which the client may have selected or be notified of.
func (c *client) dropAliases(present []string) (hadRights bool) {
	dropped := c.user.aliases.retain(present)
	if c.srv.opts.Sharing == nil {
		return false
	}
	table := c.srv.opts.Sharing.Table() // after retain: later rights no longer reach the connection
	return slices.ContainsFunc(dropped, func(alias string) bool { return len(table.Reserved(alias)) > 0 })
}
