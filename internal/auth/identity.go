package auth

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

var errMayNotAct = &mailbox.Error{Kind: mailbox.NoPerm, Op: "login", Text: "not allowed to act for this user"}

// identityName returns the name of the user for whom an administrator wants to log in.
func (a *Authenticator) identityName(ctx context.Context, r request) (string, error) {
	if r.identity == "" {
		return "", errMayNotAct
	}
	return r.identity, nil
}
