package config

import (
	"fmt"
	"net/url"
	"reflect"
	"regexp"
	"strings"
)

// UpstreamOAuth describes the OAuth 2.0 provider of a backend with login = "oauth".
type UpstreamOAuth struct {
	// microsoft, google, or openid: any OpenID provider, found by issuer.
	Provider string `toml:"provider"`
	// Microsoft's tenant: its ID or one of its domains. An application that is registered for one
	// organization needs it.
	Tenant string `toml:"tenant"`
	// The URL of an OpenID provider. For microsoft and google it replaces the host of their endpoints,
	// as Microsoft's national clouds need.
	Issuer string `toml:"issuer"`
	// The application that you have registered at the provider. A public client has no secret.
	ClientID     string `toml:"client_id"`
	ClientSecret string `toml:"client_secret" secret:"yes"`
	// false: each user signs in once ("imapd oauth login"). true: nobody signs in, and the
	// application's own credentials open every mailbox that the provider allows it: client_secret, or
	// for Google the key of a service account in service_account_file.
	Application        bool   `toml:"application"`
	ServiceAccountFile string `toml:"service_account_file" path:"yes"`
	// The scopes to ask for; empty: the provider's usual ones for mail.
	Scopes []string `toml:"scopes"`
	// The authorities that may have signed the provider's certificate (PEM); empty: the system's.
	CAFile string `toml:"ca_file" path:"yes"`
}

// The values of UpstreamOAuth.Provider.
const (
	ProviderMicrosoft = "microsoft"
	ProviderGoogle    = "google"
	ProviderOpenID    = "openid"
)

// tenantForm matches the IDs and domains of tenants, which become part of a URL.
var tenantForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9.-]*$`)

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
	case !tenantForm.MatchString(o.Tenant):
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
