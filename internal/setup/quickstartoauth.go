package setup

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
	"github.com/starling-mail/starling/internal/setup/signin"
)

// quickstartOAuthConfig is the first configuration of a quick start with --oauth.
//
//go:embed templates/quickstartoauth.toml
var quickstartOAuthConfig string

// QuickstartOAuth describes a quick start in front of a server that accepts only tokens.
type QuickstartOAuth struct {
	POP3, Submission string // empty: Microsoft's or Google's
	Client           signin.ClientOptions
	RedirectPort     int
	// EnsureGrant signs the user in, unless an earlier start has done so, and returns the normalised
	// name. It is called when the configuration exists.
	EnsureGrant func(context.Context) (user string, err error)
}

// prepareOAuth is Prepare with OAuth. It returns the user who has a grant.
func (q *Quickstart) prepareOAuth(ctx context.Context, wanted config.Upstream) (user string, err error) {
	host := hostport.ServerHost(wanted.Address)
	wanted.OAuth, err = q.OAuth.Client.Settings(host, q.OAuth.RedirectPort)
	if err != nil {
		return "", err
	}
	_, pop3, submission := oauthprovider.Servers(oauthprovider.ForHost(host))
	wanted.POP3 = cmp.Or(q.OAuth.POP3, pop3)
	wanted.Submission = cmp.Or(q.OAuth.Submission, submission)
	var text bytes.Buffer
	err = display.Fill(&text, quickstartOAuthConfig, wanted)
	if err != nil {
		return "", err
	}
	err = q.createData(text.Bytes(), func() error {
		err := q.checkSameBridge(wanted)
		if err != nil {
			return err
		}
		user, err = q.OAuth.EnsureGrant(ctx)
		return err
	})
	return user, err
}

// checkSameBridge refuses flags that would have no effect, because the configuration of an earlier
// start says otherwise.
func (q *Quickstart) checkSameBridge(wanted config.Upstream) error {
	c, err := q.LoadConfig()
	if err != nil {
		return err
	}
	if len(c.Upstreams) == 0 || c.Upstreams[0].Address != wanted.Address || c.Upstreams[0].Login != config.LoginOAuth {
		return fmt.Errorf("%s is not for OAuth at %s: %s", q.ConfigFile(), wanted.Address, otherQuickstart)
	}
	has := c.Upstreams[0]
	err = q.Upstream.checkSame(q.ConfigFile(), &wanted, &has)
	if err != nil {
		return err
	}
	return checkUnchanged(q.ConfigFile(), []quickstartSetting{
		{"provider", wanted.OAuth.Provider, has.OAuth.Provider},
		{"tenant", wanted.OAuth.Tenant, has.OAuth.Tenant},
		{"issuer", wanted.OAuth.Issuer, has.OAuth.Issuer},
		{"client_id", wanted.OAuth.ClientID, has.OAuth.ClientID},
		{"client_secret", wanted.OAuth.ClientSecret, has.OAuth.ClientSecret},
		{"scopes", strings.Join(wanted.OAuth.Scopes, " "), strings.Join(has.OAuth.Scopes, " ")},
		{"pop3", q.OAuth.POP3, has.POP3},
		{"submission", q.OAuth.Submission, has.Submission},
	})
}
