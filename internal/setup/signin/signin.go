// Package signin gets a user's first OAuth 2.0 tokens, tests them at the mail server, and saves the
// grant: in the server's store (Server) or in a token file (ToFile). A Flow gets the tokens, by the
// authorization code flow with PKCE and a loopback redirect (RFC 8252), or by the device flow (RFC
// 8628).
package signin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/network/httpclient"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
)

const (
	providerTimeout = 30 * time.Second // of one request to the provider
	signInTimeout   = 15 * time.Minute // for the person at the browser; device codes last as long
)

// A Prompt is the way to the person who signs in.
type Prompt struct {
	Device bool // use the device flow
	Port   int  // on the loopback address, to which the browser returns; 0: any free one

	// ShowCode shows the page and the code of the device flow.
	ShowCode func(user, page, code string)
	// Terminal returns the terminal for the flow with a browser. It is used until ctx ends.
	Terminal func(ctx context.Context, user string) Terminal
	// Warn shows a problem of a grant that is saved nevertheless.
	Warn func(text string)
}

// A signIn is the plan for one user's sign-in.
type signIn struct {
	prompt   Prompt
	client   config.UpstreamOAuth
	user     string // the account at the provider
	imapOnly bool   // ask for no scopes of POP3 and submission
	proof    tokenProof
	save     func(*oauthprovider.Provider, Grant) error
}

// run lets the user sign in, proves the token at the mail server, and saves the grant.
func (s signIn) run(ctx context.Context) error {
	err := s.proof.checkServer(ctx) // before the user's effort
	if err != nil {
		return err
	}
	flow, err := s.flow(ctx)
	if err != nil {
		return err
	}
	defer flow.HTTP.CloseIdleConnections()

	ctx, cancel := context.WithTimeoutCause(ctx, signInTimeout, errSignInTimeout)
	defer cancel()
	if s.prompt.Device {
		err = flow.Device(ctx, func(page, code string) { s.prompt.ShowCode(s.user, page, code) })
	} else {
		err = flow.Browser(ctx, s.prompt.Port, s.prompt.Terminal(ctx, s.user))
	}
	switch {
	case errors.Is(err, ErrNoDeviceFlow):
		return fmt.Errorf("%w\nSign in without --device: that works with a browser on another machine too", err)
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("not signed in: %w", context.Cause(ctx))
	}
	return WithRemedy(err)
}

var errSignInTimeout = fmt.Errorf("the sign-in was not completed within %.0f minutes", signInTimeout.Minutes())

// WithRemedy adds a line with the remedy to a provider's error.
func WithRemedy(err error) error {
	remedy := Remedy(err)
	if remedy == "" {
		return err
	}
	return fmt.Errorf("%w\n%s", err, remedy)
}

// flow finds the provider, and returns the flow that carries out the plan.
func (s signIn) flow(ctx context.Context) (*Flow, error) {
	roots, err := cafile.Load(s.client.CAFile)
	if err != nil {
		return nil, err
	}
	client := httpclient.New(httpclient.Options{Timeout: providerTimeout, Roots: roots})
	provider, err := providerSettings(s.client).Resolve(ctx, client)
	if err != nil {
		return nil, err
	}
	flow := &Flow{
		Provider:     provider,
		HTTP:         client,
		ClientID:     s.client.ClientID,
		ClientSecret: s.client.ClientSecret,
		Scopes:       provider.Scopes,
		User:         s.user,
	}
	if s.imapOnly {
		flow.Scopes = provider.IMAPScopes
	}
	flow.Accept = func(ctx context.Context, grant Grant) error {
		notes, err := s.proof.logIn(ctx, grant, s.user, provider.Name)
		if err != nil {
			return err
		}
		for _, note := range notes {
			s.prompt.Warn(note)
		}
		return s.save(provider, grant)
	}
	return flow, nil
}

func providerSettings(c config.UpstreamOAuth) oauthprovider.Settings {
	return oauthprovider.Settings{Name: c.Provider, Tenant: c.Tenant, Issuer: c.Issuer, Scopes: c.Scopes}
}
