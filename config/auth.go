package config

import (
	"errors"
	"net/netip"
	"net/url"
	"strings"
	"time"
)

// Auth configures logins and user names.
type Auth struct {
	// The domain of login names and recipients that have none: with "example.org", alice and
	// alice@example.org are the same user. Empty: names stay as they are.
	DefaultDomain string `toml:"default_domain"`
	// Each of these characters may separate the user's name from a detail, as in
	// alice+lists@example.org.
	DetailSeparators string `toml:"detail_separators" default:"+"`
	// How new passwords are stored: argon2id, or scram-sha-256. With scram-sha-256 the server
	// offers the login mechanism SCRAM; see docs/guides/login-methods.md before you change this. A
	// login with the password replaces a hash of the other kind.
	PasswordHash string `toml:"password_hash" default:"argon2id" oneof:"argon2id scram-sha-256"`
	// With scram-sha-256: the number of iterations for computing a hash. More iterations slow down
	// an attacker who has stolen the hashes and tries passwords, but also the client at each login
	// by SCRAM. Clients with Cyrus SASL, such as mbsync, refuse more than 65536.
	SCRAMIterations int `toml:"scram_iterations" default:"65536" min:"4096" max:"2000000"`
	// The cost of password hashes (Argon2id). Hashes made with other values stay valid. If a hash
	// is cheaper than these values demand (memory * time), it is replaced at the user's next login.
	Argon2Memory  Size `toml:"argon2_memory" default:"19MiB" min:"8KiB" max:"1GiB"`
	Argon2Time    int  `toml:"argon2_time" default:"2" min:"1" max:"64"`
	Argon2Threads int  `toml:"argon2_threads" default:"1" min:"1" max:"64"`
	// How many hashes are computed at the same time; further logins wait. 0: one for each
	// processor.
	HashesAtOnce int `toml:"hashes_at_once" min:"0" max:"1024"`
	// Let administrators ("imapd user add --admin") log in for users who are no administrators. The
	// administrator root enters "alice*root" as the user name, and their own password.
	AdminLogin bool `toml:"admin_login"`
	// A password that was right needs no hashing on any node until it has been unused for this time,
	// or is changed. Nodes remember it only in memory (docs/guides/login-methods.md). "0s": never.
	RememberPasswords time.Duration `toml:"remember_passwords" default:"30d" min:"0s" max:"3650d"`
	// After a successful login, further logins with the same password on this node ask neither the
	// store nor a source for cache_life. This works for up to cache_size users. "0s": never, and
	// passwords are not remembered either.
	CacheLife time.Duration `toml:"cache_life" default:"5m" min:"0s" max:"1d"`
	CacheSize int           `toml:"cache_size" default:"20000" min:"1" max:"10000000"`
	// Slow down the guessing of passwords. After a wrong password, the next attempt for the same
	// user from the same address waits for throttle_base. The time doubles with each different
	// wrong password, up to throttle_max. An attempt whose turn has not come by then is refused.
	// Wrong passwords are forgotten after throttle_window. After ten from one address (IPv6: a /64
	// network), attempts of users who have not logged in from there wait in the same way. A
	// password that is being checked counts as wrong until the check ends.
	Throttle       bool          `toml:"throttle" default:"true"`
	ThrottleBase   time.Duration `toml:"throttle_base" default:"500ms" min:"1ms" max:"1m"`
	ThrottleMax    time.Duration `toml:"throttle_max" default:"15s" min:"1ms" max:"10m"`
	ThrottleWindow time.Duration `toml:"throttle_window" default:"15m" min:"1s" max:"7d"`
	// If a user has logged in from an address within this time, wrong passwords at other addresses,
	// and those of other users at this one, do not delay the user's logins from there.
	ThrottleKnown time.Duration `toml:"throttle_known" default:"30d" min:"1s" max:"3650d"`
	// Addresses that many users share, such as a webmail server's: ["10.0.0.7/32"]. A wrong password
	// there delays only the same user.
	ThrottleExempt []netip.Prefix `toml:"throttle_exempt"`
	// Failures are recorded for at most this number of users, and the same number of addresses.
	ThrottleSize int `toml:"throttle_size" default:"20000" min:"1" max:"10000000"`

	// Users of the local store log in with OAuth 2.0 tokens of an OpenID provider, such as
	// Keycloak. See docs/guides/login-methods.md.
	OAuth OAuth `toml:"oauth"`
	// Users outside of the store: in LDAP, SQL, a file or a web service (docs/guides/login-sources.md).
	// The sources are asked in this order about users who have no password in the store. Keys that
	// all kinds have are described in the first table.
	Sources []AuthSource `toml:"source"`
}

// HashSCRAM is the value of Auth.PasswordHash with which users can log in by SCRAM.
const HashSCRAM = "scram-sha-256"

// OAuth configures logins with OAuth 2.0 tokens for users of the local store.
type OAuth struct {
	// The provider's URL: https, or http on this machine. Empty: no logins with tokens.
	Issuer string `toml:"issuer"`
	// Accepted are tokens with one of these audiences (claim aud) that were issued to one of these
	// programs (claim azp or client_id). An empty list accepts all; only one of the lists may be
	// empty.
	Audience []string `toml:"audience" empty:"all"`
	Clients  []string `toml:"clients" empty:"all"`
	// Scopes that a token must have.
	Scopes []string `toml:"scopes"`
	// The claim with the user's login name or alias.
	UserClaim string `toml:"user_claim" default:"email"`
	// Accept e-mail addresses that the provider reports as unverified. authentik does this for all
	// addresses. Somebody who can enter any address at the provider could then read the mail of
	// others.
	UnverifiedEmail bool `toml:"unverified_email"`
	// End a connection when its token expires. The client then logs in with its next token.
	EndAtExpiry bool `toml:"end_at_expiry" default:"true"`
	// For tokens that are not signed: the URL at which the provider verifies tokens (RFC 7662), and
	// Starling's credentials there. An answer is reused for cache_life.
	Introspection string        `toml:"introspection"`
	ClientID      string        `toml:"client_id"`
	ClientSecret  string        `toml:"client_secret" secret:"yes"`
	CacheLife     time.Duration `toml:"cache_life" default:"1m" min:"0s" max:"1h"`
	// Certificate authorities in PEM for the provider's certificate; empty: those of the system.
	CAFile string `toml:"ca_file" path:"yes"`
	// Time limit for each request to the provider.
	Timeout time.Duration `toml:"timeout" default:"5s" min:"100ms" max:"1m"`
}

// Enabled reports whether users of the local store can log in with tokens.
func (o *OAuth) Enabled() bool { return o.Issuer != "" || o.Introspection != "" }

func (d *decoder) checkAuth(a *Auth) {
	if strings.Contains(a.DefaultDomain, "@") {
		d.fault("auth.default_domain", "%q; allowed: a domain without @, such as \"example.org\"", a.DefaultDomain)
	}
	if strings.Contains(a.DetailSeparators, "@") {
		d.fault("auth.detail_separators", "%q; allowed: characters other than @, which separates the domain", a.DetailSeparators)
	}
	d.ascending("auth.throttle_base", a.ThrottleBase, "auth.throttle_max", a.ThrottleMax)
	d.checkOAuth(&a.OAuth)
}

func (d *decoder) checkOAuth(o *OAuth) {
	d.report("auth.oauth.issuer", checkProvider(o.Issuer))
	d.report("auth.oauth.introspection", checkProvider(o.Introspection))
	if !o.Enabled() {
		return
	}
	if len(o.Audience) == 0 && len(o.Clients) == 0 {
		d.fault("auth.oauth.audience",
			"audience or clients must be set: otherwise tokens for other services of the provider could read mail")
	}
	if o.UserClaim == "" {
		d.fault("auth.oauth.user_claim", `must not be empty; allowed: the name of a claim, such as "email"`)
	}
	d.together("auth.oauth", "introspection", o.Introspection, "client_id", o.ClientID)
}

// checkProvider returns an error if a URL of the provider is not allowed. The error does not
// contain the URL, which may have a password.
func checkProvider(address string) error {
	u, err := url.Parse(address)
	switch {
	case address == "":
		return nil
	case err != nil || u.Hostname() == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return errors.New("is not a URL with only a host and a path; allowed: https://host/path")
	case u.Scheme != "https" && (u.Scheme != "http" || !isLoopback(u.Hostname())):
		return errors.New("others could read or change the provider's answers; allowed: https, or http to this machine")
	}
	return nil
}
