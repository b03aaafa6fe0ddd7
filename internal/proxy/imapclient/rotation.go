package imapclient

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/secret"
)

// A Rotation has a password that can change while credentials are kept, such as a master user's.
type Rotation struct {
	// At returns the password for the server with this address.
	At func(address string) *secret.Value[string]
	// With returns the credentials for one login.
	With func(password string) Auth
}

// Rotating returns credentials that are equal to a, but whose logins get their password from r.
func (a Auth) Rotating(r Rotation) Auth {
	a.rotation = &r
	return a
}

// Present calls logIn with the credentials for the server with this address. While their password is
// being rotated, it may do so twice; see secret.Value.Use. Conn.Login does this itself.
func (a Auth) Present(ctx context.Context, address string, logIn secret.Attempt[Auth]) error {
	if a.rotation == nil {
		_, err := logIn(a)
		return err
	}
	return a.rotation.At(address).Use(ctx, func(password string) (secret.Verdict, error) {
		return logIn(a.rotation.With(password))
	})
}

// JudgeLogin returns the verdict on the password of a login.
func JudgeLogin(err error) secret.Verdict {
	// The password is right, but does not open this account (RFC 5530 §3).
	if CodeOf(err) == imap.ResponseCodeAuthorizationFailed {
		return secret.Accepted
	}
	return secret.Judge(err, LoginRefused)
}
