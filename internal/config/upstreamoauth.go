package config

import (
	"fmt"
	"net/url"
	"reflect"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// UpstreamOAuth describes the OAuth 2.0 provider of a backend with login = "oauth".
type UpstreamOAuth struct {
	// The type of the provider: `microsoft`, `google`, or `openid` for any OpenID provider at
	// `issuer`.
	Provider string `toml:"provider"`
	// The ID of your Microsoft tenant, or one of its domains. You need it if the application is
	// registered for a single organization.
	Tenant string `toml:"tenant" empty:"widens"`
	// The URL of an OpenID provider. With `microsoft` and `google`, it replaces the host of their
	// endpoints, which Microsoft's national clouds require.
	Issuer string `toml:"issuer" empty:"widens"`
	// The ID of the application that you have registered at the provider.
	ClientID string `toml:"client_id"`
	// The application's secret. Leave it empty for a public client.
	ClientSecret string `toml:"client_secret" secret:"yes"`
	// Whether the application's own credentials open every mailbox that the provider allows, so
	// that users do not have to sign in with `imapd oauth login`. This needs `client_secret`, or at
	// Google `service_account_file`.
	Application bool `toml:"application"`
	// The JSON key of a Google service account, for use with `application`.
	ServiceAccountFile string `toml:"service_account_file" path:"yes"`
	// The scopes that Starling asks for. If the list is empty, it asks for the provider's usual
	// scopes for mail.
	Scopes []string `toml:"scopes" empty:"widens"`
	// A PEM file with the CAs that are trusted to sign the provider's certificate. If it is empty,
	// the system's CAs are used.
	CAFile string `toml:"ca_file" path:"yes" empty:"widens"`
}

// The values of UpstreamOAuth.Provider.
const (
	ProviderMicrosoft = "microsoft"
	ProviderGoogle    = "google"
	ProviderOpenID    = "openid"
)

// tenantForm matches the IDs and domains of tenants, which become part of a URL.
var tenantForm = lazy.Regexp(`^[A-Za-z0-9][A-Za-z0-9.-]*$`)

// checkUpstreamOAuth reports the faults of a backend that concern login = "oauth".
func (d *decoder) checkUpstreamOAuth(c *Config, key string, u *Upstream) {
	if u.Login != LoginOAuth {
		if !reflect.ValueOf(u.OAuth).IsZero() && !d.faulty(key+".login") {
			d.fault(key+".login", "%q; allowed: oauth, because [upstream.oauth] is set", u.Login)
		}
		return
	}
	if c.Store.Kind == StoreNone {
		d.fault(key+".login", `"oauth" needs a store for app passwords and grants, which all nodes share; `+
			"allowed: store.kind = %q for one node, or %q for a cluster", StoreSQLite, StorePostgres)
	}
	if u.Lookup != "" {
		d.fault(key+".lookup", `cannot be combined with login = "oauth": only app passwords are accepted, each for one name`)
	}
	if u.Identities {
		d.fault(key+".identities", `cannot be combined with login = "oauth": an app password opens only its own user's mail`)
	}
	d.checkProvider(key+".oauth", &u.OAuth)
	d.checkOAuthClient(key+".oauth", &u.OAuth)
}

// checkProvider reports faults in the keys that name the provider.
func (d *decoder) checkProvider(key string, o *UpstreamOAuth) {
	allowed := fmt.Sprintf("%s, %s, %s", ProviderMicrosoft, ProviderGoogle, ProviderOpenID)
	switch o.Provider {
	case "":
		d.fault(key+".provider", `is missing in [upstream.oauth], which login = "oauth" needs; allowed: %s`, allowed)
	case ProviderMicrosoft, ProviderGoogle:
	case ProviderOpenID:
		if o.Issuer == "" {
			d.fault(key+".issuer", "is missing; allowed: the provider's URL")
		}
	default:
		d.fault(key+".provider", "%q; allowed: %s", o.Provider, allowed)
	}
	switch {
	case o.Tenant == "", d.faulty(key + ".provider"):
	case o.Provider != ProviderMicrosoft:
		d.fault(key+".tenant", "is only for provider = %q", ProviderMicrosoft)
	case !tenantForm().MatchString(o.Tenant):
		d.fault(key+".tenant", "%q; allowed: the tenant's ID, or one of its domains", o.Tenant)
	}
	d.checkIssuer(key+".issuer", o.Issuer)
}

// checkIssuer reports the fault of a provider's URL, which may be empty.
func (d *decoder) checkIssuer(key, address string) {
	if address == "" {
		return
	}
	u, err := url.Parse(address)
	switch {
	case err != nil || u.Hostname() == "" || u.User != nil || u.Scheme != "https" && u.Scheme != "http":
		d.fault(key, "%q; allowed: https://host/path", redacted(address))
	case u.Scheme == "http" && !isLoopback(u.Hostname()):
		d.fault(key, "would send tokens without encryption; allowed: https, or http to this machine")
	}
}

// checkOAuthClient reports faults in the application's credentials.
func (d *decoder) checkOAuthClient(key string, o *UpstreamOAuth) {
	if o.ServiceAccountFile != "" {
		if !o.Application || o.Provider != ProviderGoogle {
			d.fault(key+".service_account_file", "is only for provider = %q with application = true", ProviderGoogle)
		}
		return
	}
	switch {
	case o.Application && o.Provider == ProviderGoogle:
		d.fault(key+".service_account_file", "is missing: at Google, only a service account opens the mailboxes of a whole domain")
	case o.ClientID == "" && !d.faulty(key+".client_id"):
		d.fault(key+".client_id", "is missing: register an application at the provider (docs/guides/oauth.md)")
	case strings.TrimSpace(o.ClientID) != o.ClientID:
		d.fault(key+".client_id", "%q begins or ends with a space", o.ClientID)
	case o.Application && o.ClientSecret == "" && !d.faulty(key+".client_secret"):
		d.fault(key+".client_secret", "must not be empty where application is true")
	case o.Application && o.Provider == ProviderMicrosoft && o.Tenant == "":
		d.fault(key+".tenant", "must not be empty where application is true")
	}
}
