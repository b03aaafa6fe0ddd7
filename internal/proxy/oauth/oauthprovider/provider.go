// Package oauthprovider describes the OAuth 2.0 providers whose tokens other mail servers accept:
// presets for Microsoft and Google, and discovery for any OpenID provider. It also explains their
// errors.
package oauthprovider

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"

	"golang.org/x/oauth2"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// The values of Settings.Name.
const (
	Microsoft = "microsoft"
	Google    = "google"
	OpenID    = "openid"
)

// Settings are an operator's choice of a provider.
type Settings struct {
	Name string
	// Tenant is the ID or a domain of an organization at Microsoft. Empty: accounts of any kind.
	Tenant string
	// Issuer is the URL of an OpenID provider. For Microsoft and Google it is optional, and replaces
	// the scheme and host of their endpoints, as Microsoft's national clouds need.
	Issuer string
	// Scopes replace all scopes that the provider would have otherwise.
	Scopes []string
}

// A Provider has the endpoints and the habits of an authorization server.
type Provider struct {
	Name      string
	AuthURL   string
	TokenURL  string
	DeviceURL string // empty: no device flow (RFC 8628)
	RevokeURL string // empty: no revocation (RFC 7009)

	Scopes     []string // of a user's grant for IMAP, POP3 and submission
	IMAPScopes []string // of a user's grant for IMAP alone
	AppScopes  []string // of an application's own tokens (RFC 6749 §4.4)

	// AuthParams make the provider issue a refresh token, and let the user choose the account.
	AuthParams map[string]string
	// RedirectHost is the name of this machine in the redirect URI.
	RedirectHost string

	secretInHeader bool // the client authenticates by HTTP Basic
}

var tenantForm = lazy.Regexp(`^[A-Za-z0-9][A-Za-z0-9.-]*$`)

// Check returns the first fault of the settings.
func (s Settings) Check() error {
	switch {
	case s.Name != Microsoft && s.Name != Google && s.Name != OpenID:
		return fmt.Errorf("unknown provider %q; allowed: %s, %s, %s", s.Name, Microsoft, Google, OpenID)
	case s.Tenant != "" && s.Name != Microsoft:
		return errors.New("a tenant is only for the provider microsoft")
	case s.Tenant != "" && !tenantForm().MatchString(s.Tenant):
		return fmt.Errorf("tenant %q; allowed: the directory (tenant) ID, or a domain such as example.org", s.Tenant)
	case s.Issuer == "" && s.Name == OpenID:
		return errors.New("the provider openid needs the URL of its issuer")
	case s.Issuer != "" && !Secure(s.Issuer):
		return fmt.Errorf("issuer %q; allowed: a URL with https://, or with http:// on this machine", s.Issuer)
	}
	return nil
}

// Resolve returns the provider. It sends a request only for OpenID.
func (s Settings) Resolve(ctx context.Context, client *http.Client) (*Provider, error) {
	err := s.Check()
	if err != nil {
		return nil, err
	}
	var p *Provider
	base := strings.TrimSuffix(s.Issuer, "/")
	switch s.Name {
	case Microsoft:
		p = microsoft(base, s.Tenant)
	case Google:
		p = google(base)
	case OpenID:
		p, err = discover(ctx, client, base)
	}
	if err != nil {
		return nil, err
	}
	if len(s.Scopes) > 0 {
		p.Scopes, p.IMAPScopes, p.AppScopes = s.Scopes, s.Scopes, s.Scopes
	}
	return p, nil
}

func microsoft(base, tenant string) *Provider {
	const resource = "https://outlook.office.com/"
	endpoints := cmp.Or(base, "https://login.microsoftonline.com") + "/" + cmp.Or(tenant, "common") + "/oauth2/v2.0/"
	return &Provider{
		Name:      Microsoft,
		AuthURL:   endpoints + "authorize",
		TokenURL:  endpoints + "token",
		DeviceURL: endpoints + "devicecode",
		Scopes: []string{
			resource + "IMAP.AccessAsUser.All",
			resource + "POP.AccessAsUser.All",
			resource + "SMTP.Send",
			offlineAccess,
		},
		IMAPScopes: []string{resource + "IMAP.AccessAsUser.All", offlineAccess},
		AppScopes:  []string{"https://outlook.office365.com/.default"},
		// Microsoft's portal accepts http://localhost, with any port, but not http://127.0.0.1.
		RedirectHost: "localhost",
	}
}

// Allows reports whether the tokens of these settings can be valid for a protocol, which is "IMAP",
// "POP" or "SMTP". Only Microsoft has a scope for each.
func (s Settings) Allows(protocol string) bool {
	if s.Name != Microsoft || len(s.Scopes) == 0 {
		return true
	}
	return slices.ContainsFunc(s.Scopes, func(scope string) bool {
		permission := strings.ToUpper(path.Base(scope))
		return permission == ".DEFAULT" || strings.HasPrefix(permission, protocol+".")
	})
}

// google has no DeviceURL, because Google's device flow does not allow the scope for mail.
func google(base string) *Provider {
	scopes := []string{"https://mail.google.com/"}
	api := cmp.Or(base, "https://oauth2.googleapis.com")
	return &Provider{
		Name:       Google,
		AuthURL:    cmp.Or(base, "https://accounts.google.com") + "/o/oauth2/v2/auth",
		TokenURL:   api + "/token",
		RevokeURL:  api + "/revoke",
		Scopes:     scopes,
		IMAPScopes: scopes,
		AppScopes:  scopes,
		// Without a new consent, only the first sign-in gets a refresh token.
		AuthParams:   map[string]string{"access_type": "offline", "prompt": "consent"},
		RedirectHost: "127.0.0.1",
	}
}

// offlineAccess is the scope that asks for a refresh token (OpenID Connect Core §11).
const offlineAccess = "offline_access"

// Endpoint returns the endpoints for a client with this secret, which is empty for a public client.
// The style of authentication is set, because package oauth2 would otherwise send a refused code or
// refresh token a second time.
func (p *Provider) Endpoint(clientSecret string) oauth2.Endpoint {
	style := oauth2.AuthStyleInParams
	if p.secretInHeader && clientSecret != "" {
		style = oauth2.AuthStyleInHeader
	}
	return oauth2.Endpoint{AuthURL: p.AuthURL, TokenURL: p.TokenURL, DeviceAuthURL: p.DeviceURL, AuthStyle: style}
}

// ForHost returns the name of the provider whose tokens the IMAP server at host accepts, or "".
func ForHost(host string) string {
	switch strings.ToLower(host) {
	case "outlook.office365.com", "outlook.office.com", "imap-mail.outlook.com":
		return Microsoft
	case "imap.gmail.com", "imap.googlemail.com":
		return Google
	}
	return ""
}

// Servers returns host and port of a preset's mail servers. They are empty for OpenID.
func Servers(name string) (imap, pop3, submission string) {
	switch name {
	case Microsoft:
		return "outlook.office365.com:993", "outlook.office365.com:995", "smtp.office365.com:587"
	case Google:
		return "imap.gmail.com:993", "pop.gmail.com:995", "smtp.gmail.com:465"
	}
	return "", "", ""
}

// Secure reports whether secrets may be sent to a URL: it has TLS, or is on this machine.
func Secure(address string) bool {
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" {
		return false
	}
	ip, err := netip.ParseAddr(u.Hostname())
	local := u.Hostname() == "localhost" || err == nil && ip.IsLoopback()
	return u.Scheme == "https" || u.Scheme == "http" && local
}
