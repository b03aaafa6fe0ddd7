package auth

import (
	"context"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// recipientPrefix marks an authorization identity as the recipient of a mail. Only such an identity
// may lead to the owner of a catch-all alias. Dovecot also logs in for POP3 clients, by the name
// that they have typed, and a migration must fail if a name is misspelled.
const recipientPrefix = "mailto:"

var errMayNotAct = &mailbox.Error{Kind: mailbox.NoPerm, Op: "login", Text: "not allowed to act for this user"}

// identityName returns the name of the user for whom an administrator wants to log in.
func (a *Authenticator) identityName(ctx context.Context, r request) (string, error) {
	address, isRecipient := strings.CutPrefix(r.Identity, recipientPrefix)
	if isRecipient && a.o.Recipient != nil {
		return a.recipientName(ctx, address)
	}
	if r.identity == "" {
		return "", errMayNotAct
	}
	return r.identity, nil
}

// recipientName calls Options.Recipient, and turns its errors into those of a login.
func (a *Authenticator) recipientName(ctx context.Context, address string) (string, error) {
	name, err := a.o.Recipient(ctx, address)
	switch mailbox.KindOf(err) {
	case mailbox.NonExistent, mailbox.Cannot:
		return "", errMayNotAct
	case mailbox.NoPerm:
		return "", ErrDisabled
	}
	return name, err
}
