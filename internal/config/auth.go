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
	// The domain that is added to login names and recipients without one. With `"example.org"`,
	// `alice` and `alice@example.org` are the same user. If it is empty, names are left as they
	// are.
	DefaultDomain string `toml:"default_domain"`
	// The characters that can separate a user's name from a detail, as in
	// `alice+lists@example.org`.
	DetailSeparators string `toml:"detail_separators" default:"+"`
	// How new passwords are hashed. With `scram-sha-256`, clients are also offered SCRAM. A hash of
	// the other kind is replaced when its user next logs in with the password. Before you change
	// this, read docs/guides/login-methods.md.
	PasswordHash string `toml:"password_hash" default:"argon2id" oneof:"argon2id scram-sha-256"`
	// The number of iterations in a `scram-sha-256` hash. More iterations slow down an attacker who
	// has stolen the hashes, but also every client that logs in with SCRAM. Clients that use Cyrus
	// SASL, such as mbsync, refuse more than 65536.
	SCRAMIterations int `toml:"scram_iterations" default:"65536" min:"4096" max:"2000000"`
	// How much memory it takes to compute an Argon2id hash. Existing hashes stay valid when you
	// change the cost, and cheaper ones (memory times passes) are replaced at the user's next
	// login.
	Argon2Memory Size `toml:"argon2_memory" default:"19MiB" min:"8KiB" max:"1GiB"`
	// How many passes an Argon2id hash makes over its memory.
	Argon2Time int `toml:"argon2_time" default:"2" min:"1" max:"64"`
	// How many threads compute one Argon2id hash.
	Argon2Threads int `toml:"argon2_threads" default:"1" min:"1" max:"64"`
	// How many password hashes are computed at the same time, while further logins wait. 0 means
	// one per processor.
	HashesAtOnce int `toml:"hashes_at_once" min:"0" max:"1024"`
	// Whether administrators (`imapd user add --admin`) may log in on behalf of users who are not
	// administrators. To do so, `root` enters the name `alice*root` and root's own password.
	AdminLogin bool `toml:"admin_login"`
	// How long after its last use the nodes recognize a correct password without hashing it, unless
	// it is changed. They remember it only in memory, and `"0s"` turns this off.
	RememberPasswords time.Duration `toml:"remember_passwords" default:"30d" min:"0s" max:"3650d"`
	// How long after a successful login this node accepts the same password without asking the
	// store or a login source. `"0s"` disables both this cache and `remember_passwords`.
	CacheLife time.Duration `toml:"cache_life" default:"5m" min:"0s" max:"1d"`
	// The maximum number of users in the cache of successful logins.
	CacheSize int `toml:"cache_size" default:"20000" min:"1" max:"10000000"`
	// Whether Starling slows down password guessing. After a wrong password, the next attempt for
	// that user from that address has to wait. After ten wrong passwords from one address (in IPv6,
	// a /64 network, except behind NAT64), so do all users who have not logged in from there before.
	// A password counts as wrong while it is being checked.
	Throttle bool `toml:"throttle" default:"true"`
	// The delay after the first wrong password. It doubles with each different wrong password.
	ThrottleBase time.Duration `toml:"throttle_base" default:"500ms" min:"1ms" max:"1m"`
	// The longest delay of a login. An attempt whose turn has not come by then is refused. It
	// cannot be less than `throttle_base`.
	ThrottleMax time.Duration `toml:"throttle_max" default:"15s" min:"1ms" max:"10m"`
	// How long a wrong password counts towards the delay.
	ThrottleWindow time.Duration `toml:"throttle_window" default:"15m" min:"1s" max:"7d"`
	// How long an address stays known for a user after a successful login. From a known address,
	// the user is not delayed by wrong passwords at other addresses, or by those of other users.
	ThrottleKnown time.Duration `toml:"throttle_known" default:"30d" min:"1s" max:"3650d"`
	// Addresses that many users share, such as a webmail server's, for example `["10.0.0.7/32"]`. A
	// wrong password from there only delays the same user.
	ThrottleExempt []netip.Prefix `toml:"throttle_exempt"`
	// The maximum number of users, and of addresses, whose failures are remembered.
	ThrottleSize int `toml:"throttle_size" default:"20000" min:"1" max:"10000000"`

	// Users of the built-in store can log in with OAuth 2.0 tokens from an OpenID provider such as
	// Keycloak. See docs/guides/login-methods.md.
	OAuth OAuth `toml:"oauth"`
	// Each of these tables finds users in LDAP, an SQL database, a file or a web service. For a
	// user who has no password in the store, Starling asks the sources in order. A proxy uses them
	// through `upstream.lookup`. See docs/guides/login-sources.md.
	Sources []AuthSource `toml:"source"`
}

// HashSCRAM is the value of Auth.PasswordHash with which users can log in by SCRAM.
const HashSCRAM = "scram-sha-256"

// OAuth configures logins with OAuth 2.0 tokens for users of the local store.
type OAuth struct {
	// The provider's URL, which must use HTTPS unless it is on this machine. Token logins are off
	// while both this and `introspection` are empty.
	Issuer string `toml:"issuer" empty:"widens"`
	// A token must have one of these audiences in its `aud` claim. An empty list accepts any
	// audience, but then `clients` must be set.
	Audience []string `toml:"audience" empty:"widens"`
	// A token must have been issued to one of these clients, according to its `"azp"` or
	// `"client_id"` claim. An empty list accepts any client, but then `audience` must be set.
	Clients []string `toml:"clients" empty:"widens"`
	// A token must have all of these scopes.
	Scopes []string `toml:"scopes" empty:"widens"`
	// The claim that contains the user's login name or alias.
	UserClaim string `toml:"user_claim" default:"email"`
	// Whether to accept email addresses that the provider reports as unverified, as authentik does
	// for all addresses. Anyone who can enter an arbitrary address at the provider can then read
	// other people's mail.
	UnverifiedEmail bool `toml:"unverified_email"`
	// Whether a connection is closed when its token expires. The client then logs in with its next
	// token. A POP3 session always continues, because it sees no new mail.
	EndAtExpiry bool `toml:"end_at_expiry" default:"true"`
	// The URL at which the provider verifies tokens that are not signed (RFC 7662).
	Introspection string `toml:"introspection" empty:"widens"`
	// The client ID with which Starling authenticates at the `introspection` URL.
	ClientID string `toml:"client_id"`
	// The secret that belongs to `client_id`.
	ClientSecret string `toml:"client_secret" secret:"yes"`
	// How long an answer from the `introspection` URL is reused.
	CacheLife time.Duration `toml:"cache_life" default:"1m" min:"0s" max:"1h"`
	// A PEM file with the CAs that are trusted to sign the provider's certificate. If it is empty,
	// the system's CAs are used.
	CAFile string `toml:"ca_file" path:"yes" empty:"widens"`
	// How long Starling waits for each request to the provider.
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
