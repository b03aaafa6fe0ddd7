package signin

import (
	"cmp"
	"context"
	"fmt"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
	"github.com/starling-mail/starling/internal/proxy/oauth/tokenfile"
)

// FileOptions describe a sign-in whose grant goes to a token file. It needs no configuration.
type FileOptions struct {
	File     string
	User     string // the name at the IMAP server
	Delegate string // signs in if User is a shared mailbox
	Client   config.UpstreamOAuth
	Dialer   *imapclient.Dialer // for the IMAP server that tests the token
	Explain  func(error) string // describes a failed connection to this server
	Prompt   Prompt
}

// ToFile signs a user in, and writes a token file.
func ToFile(ctx context.Context, o FileOptions) error {
	err := tokenfile.CheckWritable(o.File)
	if err != nil {
		return fmt.Errorf("--token-file: %w", err)
	}

	account := cmp.Or(o.Delegate, o.User)
	save := func(provider *oauthprovider.Provider, grant Grant) error {
		return tokenfile.Write(o.File, tokenfile.Grant{
			User:         account,
			Provider:     o.Client.Provider,
			Tenant:       o.Client.Tenant,
			Issuer:       o.Client.Issuer,
			TokenURL:     provider.TokenURL,
			ClientID:     o.Client.ClientID,
			ClientSecret: o.Client.ClientSecret,
			Scope:        grant.Scope,
			RefreshToken: grant.RefreshToken,
		})
	}
	plan := signIn{
		prompt:   o.Prompt,
		client:   o.Client,
		user:     account,
		imapOnly: true,
		proof:    tokenProof{dialer: o.Dialer, login: o.User, shared: o.Delegate != "", explain: o.Explain},
		save:     save,
	}
	return plan.run(ctx)
}
