package config

import (
	"errors"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// An AuthSource finds users outside of the store and verifies their passwords
// (docs/guides/login-sources.md). Most fields belong to one kind.
type AuthSource struct {
	// The name of this source in logs, metrics and `upstream.lookup`.
	Name string `toml:"name" required:"yes"`
	// The type of the source. `nginx` is a service that was written for the `auth_http` directive
	// of nginx's mail proxy.
	Kind string `toml:"kind" oneof:"ldap sql passwd-file http nginx" required:"yes"`
	// Patterns for the login names that this source is asked about, such as `["*@example.org"]`. An
	// empty list matches all names.
	Users []string `toml:"users" empty:"widens"` // see Wants
	// How long Starling waits for the source to answer.
	Timeout time.Duration `toml:"timeout" default:"5s" min:"10ms" max:"1m"`
	// How many requests may be sent to the source at the same time.
	Connections int `toml:"connections" default:"10" min:"1" max:"10000"`
	// How long Starling caches answers that involve no password: whether a recipient exists, and
	// which backend has a user's mail.
	LookupLife time.Duration `toml:"lookup_life" default:"1m" min:"0s" max:"1d"`
	// The address of the source, which these kinds require. For LDAP, give one or more URLs such as
	// `ldaps://ldap.example.org`, separated by spaces; if one fails, the next is used. An `http`
	// source receives a POST with the JSON fields `user`, `password` and `address`, and must answer
	// 200 with `{"success": true}` (at most 1 MiB) for a correct password, and 401 or `false` otherwise.
	URL string `toml:"url" kinds:"ldap http nginx"`
	// Whether connections to an `ldap://` URL are encrypted with StartTLS.
	StartTLS bool `toml:"starttls" kinds:"ldap"`
	// Whether passwords may be sent to another machine without encryption.
	Insecure bool `toml:"insecure" kinds:"ldap http nginx"`
	// A PEM file with the CAs that are trusted to sign the source's certificate. If it is empty,
	// the system's CAs are used.
	CAFile string `toml:"ca_file" kinds:"ldap http nginx" path:"yes" empty:"widens"`
	// The account with which Starling searches for users. If it is empty, searches are anonymous.
	BindDN string `toml:"bind_dn" kinds:"ldap"`
	// The password of `bind_dn`.
	BindPassword string `toml:"bind_password" kinds:"ldap" secret:"yes"`
	// The entry below which Starling searches for users, such as `"ou=people,dc=example,dc=org"`.
	Base string `toml:"base" kinds:"ldap" empty:"widens"`
	// The filter that finds a user, such as `"(mail={user})"`. It is required unless you set
	// `user_dn`. `{user}` stands for the login name, `{local}` and `{domain}` for its parts, and
	// `{protocol}` for imap, pop3, sieve, smtp or lmtp.
	Filter string `toml:"filter" kinds:"ldap"`
	// The attribute that contains the user's primary name. Set it if the filter also finds users by
	// other names.
	NameAttribute string `toml:"name_attribute" kinds:"ldap" empty:"widens"`
	// A template for each user's DN, such as `"uid={local},ou=people,dc=example,dc=org"`. Starling
	// then binds as the user without searching first.
	UserDN string `toml:"user_dn" kinds:"ldap"`
	// The attribute that contains the user's backend, as `host` or `host:port`. A source for
	// `upstream.lookup` needs it, unless the backend is a pool.
	HostAttribute string `toml:"host_attribute" kinds:"ldap" empty:"widens"`
	// The attribute that contains the port of the user's backend. If it is empty, the settings in
	// `[[upstream]]` apply.
	PortAttribute string `toml:"port_attribute" kinds:"ldap"`
	// The attribute that says how to encrypt connections to the user's backend, with the values of
	// `upstream.tls`. If it is empty, that setting applies.
	TLSAttribute string `toml:"tls_attribute" kinds:"ldap" empty:"widens"`
	// The attribute that contains the user's login name at the backend, if that name is different.
	UserAttribute string `toml:"user_attribute" kinds:"ldap" empty:"widens"`
	// Whether a lookup leaves it to the backend to verify the password, instead of the directory.
	NoPassword bool `toml:"nopassword" kinds:"ldap"`
	// The database, which an SQL source requires. Use a `postgres://` URL, a `mysql://` URL for
	// MySQL and MariaDB, or a path such as `"sqlite:/srv/users.db"`.
	DSN string `toml:"dsn" kinds:"sql" secret:"yes"`
	// The statement that finds a user, which an SQL source requires, such as
	// `"SELECT password FROM users WHERE email = {user}"`. The hash must be in the column
	// `password`. `{user}` becomes a parameter, so do not put it in quotes.
	Query string `toml:"query" kinds:"sql"`
	// The scheme of password hashes that do not name their own, such as `"SSHA256"`.
	Scheme string `toml:"scheme" kinds:"passwd-file sql"`
	// The list of users, in a format that `imapd user import` reads. This kind requires it, and
	// Starling reads it again whenever it changes.
	File string `toml:"file" kinds:"passwd-file" path:"yes"`
	// A URL that receives the JSON field `user`, and answers `{"success": true}` if the user exists,
	// or with status 404 if not. Without it, users have no account until their first login.
	LookupURL string `toml:"lookup_url" kinds:"http" empty:"widens"`
	// Whether Starling tests an `nginx` service, or an SQL query with `{password}`, with a made-up
	// password. Without this test, one that ignores the password admits local users with any
	// password. An `http` source needs no test. See docs/reference/password-probes.md.
	ProbePasswords bool `toml:"probe_passwords" kinds:"http nginx sql" default:"true"`
	// Additional HTTP headers for each request. For an `nginx` source, `{port}` in a value stands
	// for the port to which the client has connected.
	Headers []WebhookHeader `toml:"headers" kinds:"http nginx"`
}

// The values of AuthSource.Kind.
const (
	SourceLDAP       = "ldap"
	SourceSQL        = "sql"
	SourcePasswdFile = "passwd-file"
	SourceHTTP       = "http"
	SourceNginx      = "nginx"
)

// Wants reports whether the source is asked for the user with this normalised name. The patterns in
// Users have the same form as those of Upstream.Users.
func (s *AuthSource) Wants(name string) bool { return len(s.Users) == 0 || serves(s.Users, name) }

func (d *decoder) checkAuthSources(c *Config) {
	seen := make(map[string]bool)
	for i := range c.Auth.Sources {
		s, key := &c.Auth.Sources[i], fmt.Sprintf("auth.source[%d]", i)
		isLookup := slices.ContainsFunc(c.Upstreams, func(u Upstream) bool { return u.Lookup == s.Name })
		if c.Store.Kind == StoreNone && !isLookup {
			d.fault(key, "needs a store for the mail of its users, or an [[upstream]] with lookup = %q; "+
				"allowed: another value of store.kind than %q", s.Name, StoreNone)
		}
		if s.Name == "store" { // imapd auth test uses this name
			d.fault(key+".name", "%q is the name of the built-in store; allowed: another name", s.Name)
		}
		d.checkName(key+".name", s.Name, shortName, seen)
		d.checkPatterns(c, key+".users", s.Users)
		if s.Kind == "" {
			continue // reported already
		}
		for name, f := range fieldsOf(reflect.TypeFor[AuthSource]()) {
			kinds := f.Tag.Get("kinds")
			given := d.lines[key+"."+name] != 0
			if given && kinds != "" && !slices.Contains(strings.Fields(kinds), s.Kind) {
				d.fault(key+"."+name, "is not a key of the kind %s, but of: %s", s.Kind, kinds)
			}
		}
		switch s.Kind {
		case SourceLDAP:
			d.checkLDAP(key, s)
		case SourceSQL:
			d.need(key+".dsn", s.DSN)
			d.need(key+".query", s.Query)
			d.checkDomain(key, "query", s.Query, s)
			if quotedPlaceholder().MatchString(s.Query) {
				d.fault(key+".query", "has quotes around a placeholder; "+
					"allowed: a query such as SELECT password FROM users WHERE email = {user}")
			}
		case SourcePasswdFile:
			d.need(key+".file", s.File)
		case SourceHTTP, SourceNginx:
			d.checkSourceURL(key+".url", s.URL, s)
			if s.LookupURL != "" {
				d.checkSourceURL(key+".lookup_url", s.LookupURL, s)
			}
			for j, h := range s.Headers {
				d.checkHeader(fmt.Sprintf("%s.headers[%d]", key, j), h)
			}
		}
	}
}

// AuthSource returns the source with this name, or nil.
func (c *Config) AuthSource(name string) *AuthSource {
	for i := range c.Auth.Sources {
		if c.Auth.Sources[i].Name == name {
			return &c.Auth.Sources[i]
		}
	}
	return nil
}

// checkLookup reports faults of a backend's lookup.
func (d *decoder) checkLookup(c *Config, key string, u *Upstream) {
	s := c.AuthSource(u.Lookup)
	switch {
	case s == nil:
		d.fault(key+".lookup", "no [[auth.source]] has the name %q", u.Lookup)
	case s.Kind == SourceHTTP:
		d.fault(key+".lookup", "the source %s of the kind http names no servers; allowed: ldap, sql, passwd-file, nginx", s.Name)
	case s.Kind == SourceLDAP && s.HostAttribute == "" && len(u.Servers) == 0:
		d.fault(key+".lookup", "the source %s needs host_attribute: the attribute with the user's server", s.Name)
	case s.Kind == SourceNginx && (len(u.Tokens) > 0 || u.Identities || onUsersServer(u.LMTP)):
		d.fault(key+".lookup", "the source %s of the kind nginx finds a server only with the user's password; "+
			"so tokens, identities, and an lmtp without a host are not possible", s.Name)
	}
}

// need reports an empty key.
func (d *decoder) need(key, value string) {
	if value == "" && !d.faulty(key) {
		d.fault(key, "must not be empty")
	}
}

func (d *decoder) checkLDAP(key string, s *AuthSource) {
	d.need(key+".url", s.URL)
	for address := range strings.FieldsSeq(s.URL) {
		u, err := url.Parse(address)
		switch {
		case err != nil || !isLDAPServer(u):
			d.fault(key+".url", "%q; allowed: ldaps://host, ldap://host, or several of them separated by spaces", redacted(address))
		case s.StartTLS && u.Scheme == "ldaps":
			d.fault(key+".starttls", "is only for ldap://, because connections to ldaps:// are encrypted already")
		case u.Scheme == "ldap" && !s.StartTLS && !s.Insecure && !isLoopback(u.Hostname()):
			d.fault(key+".url", "sends passwords without encryption; "+
				"allowed: ldaps://, or starttls = true, or a server on this machine, or insecure = true")
		}
	}
	d.together(key, "bind_dn", s.BindDN, "bind_password", s.BindPassword)
	if s.UserDN == "" {
		d.need(key+".filter", s.Filter)
		d.checkDomain(key, "filter", s.Filter, s)
		return
	}
	d.checkDomain(key, "user_dn", s.UserDN, s)
	if s.NoPassword {
		d.fault(key+".nopassword", "cannot be combined with user_dn, which finds a user only with the password")
	}
	if s.Filter != "" || s.Base != "" || s.BindDN != "" || s.NameAttribute != "" {
		d.fault(key+".user_dn", "cannot be combined with bind_dn, base, filter or name_attribute, which are for searches")
	}
}

// isLDAPServer reports whether a URL names an LDAP server, and nothing else.
func isLDAPServer(u *url.URL) bool {
	isLDAP := u.Scheme == "ldap" || u.Scheme == "ldaps"
	hasMore := strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.User != nil
	return isLDAP && u.Hostname() != "" && !hasMore
}

// checkDomain reports a template that ignores the domain of the login name, unless the source has
// the users of a single domain. Otherwise alice@example.org and alice@example.com would have the
// same password, and one person would get two accounts.
func (d *decoder) checkDomain(key, name, template string, s *AuthSource) {
	hasDomain := strings.Contains(template, "{user}") || strings.Contains(template, "{domain}")
	ignoresDomain := strings.Contains(template, "{local}") && !hasDomain
	if ignoresDomain && s.NameAttribute == "" && !inOneDomain(s.Users) {
		d.fault(key+"."+name, "ignores the domain of the user's name; "+
			`allowed: {user} or {domain}, or {local} together with a single domain, such as users = ["*@example.org"]`)
	}
}

// inOneDomain reports whether all names that match the patterns have the same domain.
func inOneDomain(patterns []string) bool {
	domains := make(map[string]bool)
	for _, p := range patterns {
		_, domain, _ := strings.Cut(p, "@")
		if domain == "" || strings.Contains(domain, "*") {
			return false
		}
		domains[strings.ToLower(domain)] = true
	}
	return len(domains) == 1
}

// checkSourceURL reports a URL to which passwords must not be sent. The fault does not contain the
// URL, which may have a password.
func (d *decoder) checkSourceURL(key, address string, s *AuthSource) {
	err := checkURL(address, s.Insecure)
	if u, e := url.Parse(address); e == nil && u.Scheme == "http" && err != nil && u.User == nil && u.Hostname() != "" {
		err = errors.New("sends passwords without encryption; allowed: https, or http to this machine, or insecure = true")
	}
	d.report(key, err)
}

// quotedPlaceholder matches '{user} and Dovecot 2.4's '%{user}, but no password scheme such as '{SHA}.
var quotedPlaceholder = lazy.Regexp(`'%?\{(user|local|domain|password|protocol)\}`)
