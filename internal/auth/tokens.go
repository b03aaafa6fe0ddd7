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

// verifyToken checks the token of a user in the local store.
func (a *Authenticator) verifyToken(ctx context.Context, r request) (Login, error) {
	if a.o.Tokens == nil {
		return Login{}, a.refuseAfterDummyHash(ctx, "", "no-tokens")
	}
	token, err := a.o.Tokens.Verify(ctx, r.Token)
	if refused, ok := errors.AsType[*TokenError](err); ok {
		return Login{}, withReason(refused.Reason, err)
	}
	if err != nil {
		return Login{}, err
	}
	u, err := a.findVerified(ctx, r, a.normalize(token.User))
	if err != nil {
		return Login{}, err
	}
	l := NewLogin(u, ByToken)
	if r.User != "" && !l.hasName(r.sentName) {
		return Login{}, wrongCredentials("token-of-other-user")
	}
	l.Expires = token.Expires
	return l, nil
}

// findVerified returns the user with this normalised name, whom the caller has verified without a
// password. If the user may not log in, it returns the user together with ErrDisabled.
func (a *Authenticator) findVerified(ctx context.Context, r request, name string) (mailbox.User, error) {
	if name == "" {
		return mailbox.User{}, wrongCredentials("bad-name")
	}
	u, err := a.usersFor(r.Credentials).User(ctx, name)
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
		return mailbox.User{}, wrongCredentials("unknown-user")
	case err != nil:
		return mailbox.User{}, err
	case !u.MayLogIn():
		return u, reasonError{err: ErrDisabled, user: u.Name}
	case !permits(u.From, r.remote):
		return mailbox.User{}, withReason("address", ErrAddress)
	}
	return u, nil
}
