package grant

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
)

const (
	// requestTimeout limits the requests that can safely be repeated.
	requestTimeout = 10 * time.Second
	// discoveryLife is how long the endpoints of a provider are remembered.
	discoveryLife = time.Hour
	// assumedLife is the life of an access token whose provider names none.
	assumedLife = time.Hour
)

// A provider is the authorization server of one backend, with the application's settings.
type provider struct {
	settings config.UpstreamOAuth
	client   *http.Client

	mu        sync.Mutex
	endpoints *oauthprovider.Provider // nil until they are known
	resolved  time.Time
}

func newProvider(settings config.UpstreamOAuth) (*provider, error) {
	roots, err := cafile.Watch(settings.CAFile)
	if err != nil {
		return nil, fmt.Errorf("ca_file: %w", err)
	}
	return &provider{settings: settings, client: oauthprovider.NewClient(roots)}, nil
}

// resolve returns the endpoints. While discovery fails, the previous ones stay in use.
func (p *provider) resolve(ctx context.Context) (*oauthprovider.Provider, error) {
	p.mu.Lock()
	known, resolved := p.endpoints, p.resolved
	p.mu.Unlock()
	if known != nil && time.Since(resolved) < discoveryLife {
		return known, nil
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	o := &p.settings
	settings := oauthprovider.Settings{Name: o.Provider, Tenant: o.Tenant, Issuer: o.Issuer, Scopes: o.Scopes}
	found, err := settings.Resolve(ctx, p.client)
	if err != nil && known != nil {
		return known, nil
	}
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.endpoints, p.resolved = found, time.Now()
	return found, nil
}

// request returns the application's request to the token endpoint (RFC 6749 §4.4).
func (p *provider) request(endpoints *oauthprovider.Provider) *clientcredentials.Config {
	return &clientcredentials.Config{
		ClientID:     p.settings.ClientID,
		ClientSecret: p.settings.ClientSecret,
		TokenURL:     endpoints.TokenURL,
		AuthStyle:    endpoints.Endpoint(p.settings.ClientSecret).AuthStyle,
	}
}

// refresh exchanges a refresh token (RFC 6749 §6).
func (p *provider) refresh(ctx context.Context, refreshToken, scope string) (*oauth2.Token, error) {
	endpoints, err := p.resolve(ctx)
	if err != nil {
		return nil, err
	}
	request := p.request(endpoints) // oauth2.Config cannot send a scope
	request.EndpointParams = url.Values{"grant_type": {"refresh_token"}, "refresh_token": {refreshToken}}
	if p.settings.Provider == config.ProviderMicrosoft { // others refuse scopes that they have not granted
		request.Scopes = strings.Fields(scope)
	}
	return p.exchange(ctx, request)
}

// exchange sends a request to the token endpoint.
func (p *provider) exchange(ctx context.Context, request *clientcredentials.Config) (*oauth2.Token, error) {
	token, err := request.Token(context.WithValue(ctx, oauth2.HTTPClient, p.client))
	_, unanswered := errors.AsType[*url.Error](err)
	if err == nil || unanswered || refusalIn(err) != nil {
		return token, err
	}
	return nil, fmt.Errorf("the answer of %s has no token; it may be from a proxy or a firewall (%w)", request.TokenURL, err)
}

// revoke ends a grant at the provider.
func (p *provider) revoke(ctx context.Context, refreshToken string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	endpoints, err := p.resolve(ctx)
	if err != nil {
		return err
	}
	return endpoints.Revoke(ctx, p.client, p.settings.ClientID, p.settings.ClientSecret, refreshToken)
}

// expiryOf returns the time when a new access token expires.
func expiryOf(t *oauth2.Token, now time.Time) time.Time {
	if t.Expiry.IsZero() {
		return now.Add(assumedLife)
	}
	return t.Expiry
}

// expiredGrant matches Microsoft's codes for grants that are too old, or were unused for too long.
var expiredGrant = lazy.Regexp(`AADSTS(70008|70043|700082|700084)\b`)

// failureOf judges the error of a request to the provider. In doubt the failure is temporary. The
// result lacks the secrets, which a provider may repeat.
func failureOf(err error, secrets ...string) *Failure {
	refusal := refusalIn(err)
	if refusal == nil {
		return &Failure{State: Unreachable, Detail: redact(err.Error(), secrets)}
	}
	refusal.Description = redact(refusal.Description, secrets)
	f := &Failure{State: ClientRefused, Detail: refusal.Error(), Hint: refusal.Remedy()}
	switch refusal.Code {
	case "", "temporarily_unavailable", "server_error":
		f.State = Unreachable
	case "invalid_grant", "interaction_required", "consent_required", "login_required":
		f.State = Revoked
	}
	switch {
	case refusal.Throttled():
		f.State, f.pause = Unreachable, refusal.Pause()
	case f.State == Unreachable, refusal.Status >= http.StatusInternalServerError:
		f.State, f.Hint = Unreachable, ""
	case f.State == Revoked && expiredGrant().MatchString(refusal.Description):
		f.State = Expired
	}
	return f
}

// refusalIn returns the provider's answer in err, or nil if there is none.
func refusalIn(err error) *oauthprovider.Error {
	refusal, _ := errors.AsType[*oauthprovider.Error](oauthprovider.Explain(err))
	return refusal
}

// redact removes secrets from the words of a provider or a server.
func redact(text string, secrets []string) string {
	for _, secret := range secrets {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "(secret)")
		}
	}
	return text
}
