// Package oauth verifies OAuth 2.0 access tokens and OpenID Connect ID tokens.
//
// Signed tokens (JWT) are verified with the provider's public keys. Other tokens are verified by
// asking the provider (introspection, RFC 7662).
package oauth

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/mailbox"
)

// Options configure a Verifier. Issuer or Introspection must be set.
type Options struct {
	// Issuer is the URL of the provider. Its metadata are at
	// Issuer/.well-known/openid-configuration. If Issuer is set, tokens of other issuers are
	// refused.
	Issuer string
	// Audience has the accepted values of the claim aud, and Clients the accepted programs (claim
	// azp or client_id). An empty list accepts all values.
	Audience, Clients []string
	// Scopes must all be in a token.
	Scopes []string
	// UserClaim is the claim with the user's name, such as "email".
	UserClaim string
	// UnverifiedEmail accepts the claim email even if the claim email_verified is false.
	UnverifiedEmail bool
	// KeepConnections makes Verify report that no token expires, so that connections do not end
	// with their tokens. Expired tokens are refused nevertheless.
	KeepConnections bool

	// Introspection is the URL at which the provider verifies tokens (RFC 7662). Empty: the tokens
	// are signed. ClientID and ClientSecret are the credentials for this URL.
	Introspection          string
	ClientID, ClientSecret string
	// CacheLife is how long an answer from Introspection is reused.
	CacheLife time.Duration

	// Client sends the requests. Its time limit applies to each of them.
	Client *http.Client
}

// A Verifier verifies tokens. Any number of goroutines may use it.
type Verifier struct {
	o      Options
	secret *secret.Value[string] // of the client
	keys   *keys                 // nil with introspection
	// cache has the latest answers to introspections, by the hash of the token; nil for an invalid token.
	// It saves requests, because a mail client opens several connections with the same token.
	cache lru.Expiring[[sha256.Size]byte, []byte]
}

// New returns a Verifier. It does not connect to the provider yet.
func New(o Options) *Verifier {
	client := *o.Client
	// A redirection could lead to a URL without encryption.
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	o.Client = &client
	v := &Verifier{o: o, cache: lru.Expiring[[sha256.Size]byte, []byte]{Life: o.CacheLife, Max: maxCached}}
	v.secret = secret.New(o.ClientSecret)
	if o.Introspection == "" {
		v.keys = newKeys(o.Issuer, o.Client)
	}
	return v
}

// Verify implements auth.Tokens.
func (v *Verifier) Verify(ctx context.Context, token string) (auth.Token, error) {
	verify := v.introspect
	if v.keys != nil {
		verify = v.keys.verify
	}
	payload, err := verify(ctx, token)
	if err != nil {
		return auth.Token{}, &mailbox.Error{Kind: mailbox.Unavailable, Op: "verify token", Err: err}
	}
	var c claims
	if err := json.Unmarshal(payload, &c); err != nil { // also without a payload
		return auth.Token{}, v.refuse(refusal{reason: "token-invalid"})
	}
	if why, ok := c.check(&v.o, time.Now()); !ok {
		return auth.Token{}, v.refuse(why)
	}
	valid := auth.Token{User: c.text(v.o.UserClaim)}
	if !v.o.KeepConnections {
		valid.Expires = c.time("exp")
	}
	return valid, nil
}

// refuse returns the error for a refused token. The error tells the client where to get another
// token.
func (v *Verifier) refuse(why refusal) error {
	e := &auth.TokenError{
		Expired: why.reason == reasonExpired,
		Reason:  why.reason,
		Found:   harmless(why.found),
		Status:  "invalid_token",
		Scope:   strings.Join(v.o.Scopes, " "),
	}
	if why.reason == reasonScope {
		e.Status = "insufficient_scope"
	}
	if v.o.Issuer != "" {
		e.Configuration = metadataURL(v.o.Issuer)
	}
	return e
}

// maxFound is the length of the longest value from a token that is logged, in bytes.
const maxFound = 100

// harmless replaces all characters that need quotes in the log.
func harmless(s string) string {
	return strings.Map(func(r rune) rune {
		if r > ' ' && r < 0x7f && r != '"' && r != '\\' {
			return r
		}
		return '_'
	}, s[:min(len(s), maxFound)])
}

func metadataURL(issuer string) string {
	return strings.TrimSuffix(issuer, "/") + "/.well-known/openid-configuration"
}
