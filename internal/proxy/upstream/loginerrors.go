package upstream

import (
	"errors"
	"fmt"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
)

// Permanent refusals of a login.
var (
	ErrCredentials = errors.New("invalid user name or password")
	ErrDisabled    = errors.New("account is disabled")  // CONTACTADMIN
	ErrExpired     = errors.New("password has expired") // EXPIRED
)

// meaningOfRefusal returns the error for a failed login, with the server's answer if the client should get it.
func meaningOfRefusal(err error) error {
	if e, ok := errors.AsType[*mailbox.Error](err); ok && e.Kind == mailbox.NoPerm { // from a imapclient.TokenSource
		return e
	}
	refused := withAnswer(refusalMeaning(err), err)
	e, ok := errors.AsType[*mailbox.Error](refused)
	if ok && e.Kind == mailbox.Unavailable && e.Code == "" && loginAnswer(err) != nil {
		e.Code = string(imap.ResponseCodeUnavailable) // without a code, imapserver would replace the server's text
	}
	if ok && imapclient.VerdictOf(err).Scope == refusal.PostLogin {
		e.Code = string(imap.ResponseCodeUnavailable) // Thunderbird and Horde take any other for a wrong password
		return fmt.Errorf("%w; %w", refused, mailstore.ErrPostLoginRefusal)
	}
	return refused
}

// refusalMeaning returns the meaning of a failed login (RFC 5530 §3).
func refusalMeaning(err error) error {
	switch code := imapclient.CodeOf(err); {
	case code == imap.ResponseCodeExpired:
		return ErrExpired
	case code == imap.ResponseCodeContactAdmin:
		return ErrDisabled
	case code == imap.ResponseCodeAuthorizationFailed:
		return &mailbox.Error{Kind: mailbox.NoPerm, Op: "login", Text: "not allowed to act for this user", Err: err}
	case imapclient.ConnectionLimit(err):
		return &mailbox.Error{Kind: mailbox.Limit, Op: "login", Err: err}
	case code == imap.ResponseCodeInUse:
		return &mailbox.Error{Kind: mailbox.InUse, Op: "login", Err: err}
	case imapclient.LoginRefused(err):
		return ErrCredentials
	}
	if mailbox.KindOf(err) == mailbox.Unavailable {
		return err
	}
	return unavailable(err)
}
