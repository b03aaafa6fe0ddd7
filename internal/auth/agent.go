package auth

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

var errMayNotAct = &mailbox.Error{Kind: mailbox.NoPerm, Op: "login", Text: "not allowed to act for this user"}

// authorize applies the authorization identity of a request to the login of its verified user.
func (a *Authenticator) authorize(ctx context.Context, r request, own Login) (Login, error) {
	if !r.mayActForOther() || own.hasName(r.identity) {
		return own, nil
	}
	if a.isUpstream(r.sentName) {
		if r.Proof != nil { // checked locally, so the backend has not seen the identity
			return Login{}, errMayNotAct
		}
		return own, nil // the backend has checked the identity
	}
	l, err := a.actFor(ctx, r, own)
	if mailbox.KindOf(err) == mailbox.NoPerm {
		a.o.Log.Info().Str("remote", r.remote.String()).Str("user", own.Name).Str("authzid", shorten(r.Identity)).
			Msg("login refused: the user may not act for somebody else")
	}
	return l, err
}

// actFor turns the login of an agent into one for the user whom the request's identity names. Only
// administrators may act for others, and not for other administrators. Otherwise the error is of
// kind NoPerm.
func (a *Authenticator) actFor(ctx context.Context, r request, agent Login) (Login, error) {
	if !a.o.AdminLogin || !agent.Admin || r.identity == "" {
		return Login{}, errMayNotAct
	}
	user, err := a.o.Users.User(ctx, r.identity) // also a user who has left a source of users
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent, err == nil && (user.Admin || a.hasOAuthBridge(user.Name)):
		return Login{}, errMayNotAct
	case err != nil:
		return Login{}, err
	case user.Disabled:
		return Login{}, ErrDisabled
	}
	l := NewLogin(user, agent.Method)
	l.Agent = &Agent{Name: agent.Name, Account: agent.Account}
	l.Hash = agent.Hash
	l.Source = agent.Source
	l.Expires = agent.Expires
	return l, nil
}
