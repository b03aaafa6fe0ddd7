package signin

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"golang.org/x/oauth2"

	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
)

// A Flow signs one user in at a provider.
type Flow struct {
	Provider     *oauthprovider.Provider
	HTTP         *http.Client
	ClientID     string
	ClientSecret string // empty for a public client
	Scopes       []string
	// User is suggested on the provider's page. The person at the browser may choose another account.
	User string
	// Accept tests and stores the grant. Its error ends the sign-in, and the browser shows it.
	Accept func(context.Context, Grant) error
}

// A Grant is the result of a sign-in.
type Grant struct {
	RefreshToken string
	AccessToken  string
	Expiry       time.Time // of AccessToken; zero if unknown
	Scope        string    // as requested; each refresh repeats it
	// Account is the name of the account that has signed in, or "" if the tokens do not tell. It is
	// not verified, and serves only to inform the operator.
	Account string
	// SignInName is the account's name at Microsoft, if only the ID token has it.
	SignInName string
}

// ErrNoRefreshToken means that the provider has issued only an access token.
var ErrNoRefreshToken = errors.New("the provider has returned no refresh token, so access would end within hours")

// Remedy returns sentences that tell the user what to do about an error of a Flow, or "".
func Remedy(err error) string {
	if errors.Is(err, ErrNoRefreshToken) {
		return "Allow refresh tokens and the scope offline_access in the application's registration, " +
			"and keep this scope if you name the scopes yourself. " +
			"At Google, remove the application from the account's third-party connections, and sign in again."
	}
	return oauthprovider.Remedy(err)
}

func (f *Flow) config() *oauth2.Config {
	return &oauth2.Config{
		ClientID:     f.ClientID,
		ClientSecret: f.ClientSecret,
		Endpoint:     f.Provider.Endpoint(f.ClientSecret),
		Scopes:       f.Scopes,
	}
}

// finish passes the provider's tokens to Accept.
func (f *Flow) finish(ctx context.Context, token *oauth2.Token) error {
	if token.RefreshToken == "" {
		return ErrNoRefreshToken
	}
	idToken, _ := token.Extra("id_token").(string)
	grant := Grant{
		RefreshToken: token.RefreshToken,
		AccessToken:  token.AccessToken,
		Expiry:       token.Expiry,
		Scope:        strings.Join(f.Scopes, " "),
		Account:      cmp.Or(oauthprovider.AccountIn(idToken), oauthprovider.AccountIn(token.AccessToken)),
	}
	if f.Provider.Name == oauthprovider.Microsoft && oauthprovider.SignInName(token.AccessToken) == "" {
		grant.SignInName = oauthprovider.SignInName(idToken)
	}
	return f.Accept(ctx, grant)
}
