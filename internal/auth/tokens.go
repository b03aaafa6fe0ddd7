package auth

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// Tokens verify the OAuth 2.0 tokens of users in the local store; *oauth.Verifier is one. Any
// number of goroutines may call Verify.
type Tokens interface {
	// Verify checks a token. The error is a *TokenError if the token is refused, and of kind
	// Unavailable if the provider's answer is needed, but missing.
	Verify(ctx context.Context, token string) (Token, error)
}

// A Token is the content of a valid token.
type Token struct {
	User    string    // name of the token's owner, not normalised
	Expires time.Time // zero: never
}

// A TokenError means that a token was refused. It wraps ErrCredentials.
type TokenError struct {
	// Expired means that the token was valid until its end. This is not a sign of guessing, since
	// some mail programs try their old token before they request a new one.
	Expired bool
	Reason  string // for the log, in lower case, with hyphens instead of spaces
	// Found is the value in the token that caused the refusal, for the log. It has no spaces,
	// quotes or backslashes. It may be empty.
	Found string
	// The client gets Status, Scope and Configuration (RFC 7628 §3.2.2), so that it can request
	// another token. Scope and Configuration may be empty.
	Status        string
	Scope         string
	Configuration string // URL of the provider's metadata
}

func (e *TokenError) Error() string { return "token refused: " + e.Reason }

// Unwrap returns ErrCredentials.
func (e *TokenError) Unwrap() error { return ErrCredentials }

// verifyToken checks the token of a user in the local store. With ErrCredentials, it also returns
// the reason.
func (a *Authenticator) verifyToken(ctx context.Context, r request) (u mailbox.User, reason string, err error) {
	if a.o.Tokens == nil {
		return a.refuse(ctx, "", "no-tokens")
	}
	token, err := a.o.Tokens.Verify(ctx, r.Token)
	if refused, ok := errors.AsType[*TokenError](err); ok {
		return mailbox.User{}, refused.Reason, err
	}
	if err != nil {
		return mailbox.User{}, "", err
	}
	u, reason, err = a.trusted(ctx, r, token.User)
	if err != nil {
		return u, reason, err
	}
	if r.User != "" && !a.isNameOf(u, r.User) {
		return mailbox.User{}, "token-of-other-user", ErrCredentials
	}
	if r.Until != nil {
		*r.Until = token.Expires
	}
	return u, "", nil
}

// trusted returns the user with this name, if the user may log in. The caller has verified the
// client without a password. With ErrCredentials, trusted also returns the reason.
func (a *Authenticator) trusted(ctx context.Context, r request, name string) (u mailbox.User, reason string, err error) {
	name, err = a.o.Names.Normalize(name)
	if err != nil {
		return mailbox.User{}, "bad-name", ErrCredentials
	}
	u, err = a.usersFor(r.Credentials).User(ctx, name)
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
		return mailbox.User{}, "unknown-user", ErrCredentials
	case err != nil:
		return mailbox.User{}, "", err
	case !u.MayLogIn():
		return u, "", ErrDisabled
	case !permits(u.From, r.remote):
		return u, "address", ErrAddress
	}
	return u, "", nil
}
