package config

import (
	"encoding/base64"
	"net"
	"net/mail"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// Admin configures the HTTP listener for health checks and metrics.
type Admin struct {
	// The address of the monitoring listener, such as `"127.0.0.1:8993"`. If it is empty, the
	// listener is off. It has neither a password nor TLS, so do not use a public address.
	Listen string `toml:"listen"`
	// The addresses that may connect to the monitoring listener. An empty list admits nobody.
	Trusted []netip.Prefix `toml:"trusted" default:"127.0.0.0/8 ::1/128"`
	// Whether Go's profiles are served under `/debug/pprof/`. Profiling slows the server down, and
	// its results reveal parts of the server's memory.
	Pprof bool `toml:"pprof"`
	// The maximum number of connections to the monitoring listener.
	MaxConnections int `toml:"max_connections" default:"20" min:"1" max:"10000"`
	// How long a client may take to send a request, and to read the response.
	Timeout time.Duration `toml:"timeout" default:"10s" min:"100ms" max:"10m"`
	// How long `/readyz` waits for its test of the store.
	ProbeTimeout time.Duration `toml:"probe_timeout" default:"2s" min:"10ms" max:"1m"`
	// How long `/readyz` reuses the result of its test of the store.
	ProbeLife time.Duration `toml:"probe_life" default:"1s" min:"0s" max:"1m"`
}

// Private reports whether only this machine can reach the listener.
func (a Admin) Private() bool {
	host, _, err := net.SplitHostPort(a.Listen)
	return err == nil && isLoopback(host)
}

// ACME configures certificates that the server gets and renews itself (RFC 8555).
type ACME struct {
	// The names for which Starling obtains a certificate. If the list is empty, ACME is off, and
	// only `tls.certificates` is used. Turning ACME on or off needs a restart.
	Domains []string `toml:"domains" reload:"yes"`
	// An optional address at which the CA can contact you.
	Email string `toml:"email"`
	// The CA's directory URL. For Let's Encrypt, it is
	// `"https://acme-v02.api.letsencrypt.org/directory"`. It is required if you set `domains`.
	Directory string `toml:"directory"`
	// Whether you accept the CA's terms of service, which you must do to use ACME.
	AcceptTerms bool `toml:"accept_terms"`
	// The CA's name for a type of certificate, such as Let's Encrypt's `"shortlived"`, which lasts
	// 6 days. If it is empty, the CA chooses.
	Profile string `toml:"profile"`
	// The key ID for external account binding (EAB). CAs that only serve their customers, such as
	// ZeroSSL and Sectigo, show it in your account.
	EABKeyID string `toml:"eab_kid"`
	// The HMAC key that belongs to `eab_kid`.
	EABHMACKey string `toml:"eab_hmac_key" secret:"restart"`
	// A PEM file with the CAs that are trusted to sign the certificate of the `directory` URL. If
	// it is empty, the system's CAs are used.
	CAFile string `toml:"ca_file" path:"yes" empty:"widens"`
	// The address on which Starling answers HTTP-01 challenges. Port 80 of each domain must lead to
	// it.
	Listen string `toml:"listen" default:":80"`
	// A directory in which the nodes of a cluster share the certificate. If it is empty, the
	// certificate is kept in PostgreSQL, or else in `server.data_dir`.
	Folder string `toml:"folder" path:"yes"`
	// The maximum number of connections to the listener for challenges.
	MaxConnections int `toml:"max_connections" default:"100" min:"1" max:"100000"`
	// How long a client may take to send a request, and to read the response.
	Timeout time.Duration `toml:"timeout" default:"10s" min:"100ms" max:"10m"`
}

// EABKey returns EABHMACKey in the form that ACME requires: Base64 for URLs, without padding. Some
// authorities show it in other forms.
func (a ACME) EABKey() (string, error) {
	key := strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(strings.TrimSpace(a.EABHMACKey))
	_, err := base64.RawURLEncoding.DecodeString(key)
	return key, err
}

// ACMEFile is the file in the data directory with the certificate that the server gets itself, and its
// key.
const ACMEFile = "acme.pem"

// addACME adds the certificate that the server gets itself to the others. If the document names no
// certificates, it is the only one.
func (c *Config) addACME(tree map[string]any) {
	if len(c.ACME.Domains) == 0 {
		return
	}
	if t, _ := tree["tls"].(map[string]any); t["certificates"] == nil {
		c.TLS.Certificates = nil
	}
	c.TLS.Certificates = append(c.TLS.Certificates, Certificate{Cert: ACMEFile, Key: ACMEFile})
}

// Autoconfig configures the HTTP listener that tells mail clients their settings.
type Autoconfig struct {
	// The address on which the settings are served, such as `":443"`. If it is empty,
	// autoconfiguration is off.
	Listen string `toml:"listen"`
	// Whether this listener uses HTTPS, with `tls.certificates`. Turn it off behind a web server
	// that terminates TLS.
	TLS bool `toml:"tls" default:"true"`
	// The name of your mail service, which clients display. If it is empty, they show the host in
	// `imap`.
	Name string `toml:"name"`
	// The IMAP server that clients should use, such as `"mail.example.org:993"`. It is required if
	// you set `listen`.
	IMAP string `toml:"imap"`
	// How clients should encrypt IMAP: `implicit` as on port 993, or `starttls` as on port 143.
	IMAPTLS string `toml:"imap_tls" default:"implicit" oneof:"implicit starttls"`
	// The server through which clients should send mail, such as `"mail.example.org:465"`. It is
	// required if you set `listen`.
	Submission string `toml:"submission"`
	// How clients should encrypt submission: `implicit` as on port 465, or `starttls` as on port
	// 587.
	SubmissionTLS string `toml:"submission_tls" default:"implicit" oneof:"implicit starttls"`
	// Whether users log in with their whole address (`bob@example.org`) or only its local part
	// (`bob`).
	Login string `toml:"login" default:"address" oneof:"address local-part"`
	// The maximum number of connections to this listener. Further ones have to wait.
	MaxConnections int `toml:"max_connections" default:"100" min:"1" max:"100000"`
	// How long a client may take to send a request, and to read the response.
	Timeout time.Duration `toml:"timeout" default:"10s" min:"100ms" max:"10m"`
}

// Console configures the web pages for administrators and users.
type Console struct {
	// The address of the console, such as `":8443"`. If it is empty, the console is off.
	Listen string `toml:"listen"`
	// Whether the console uses HTTPS, with `tls.certificates`. You can only turn it off on a
	// loopback address, behind a web server that terminates TLS.
	TLS bool `toml:"tls" default:"true"`
	// The administrator's login name on a node with `store.kind = "none"`, which has no users of
	// its own. No backend verifies this login, so it also works while all of them are down.
	AdminUser string `toml:"admin_user"`
	// The password of `admin_user`, with at least `min_password` characters.
	AdminPassword string `toml:"admin_password" secret:"yes"`
	// The addresses from which administrators may see and change other users. From anywhere else,
	// they can only manage their own account.
	AdminsFrom []netip.Prefix `toml:"admins_from" default:"127.0.0.0/8 ::1/128 10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 fc00::/7"`
	// The addresses of reverse proxies in front of the console. They must add the browser's address
	// to `X-Forwarded-For`.
	Proxies []netip.Prefix `toml:"proxies"`
	// How long a console login lasts without a request.
	IdleTimeout time.Duration `toml:"idle_timeout" default:"30m" min:"1m" max:"1d"`
	// How long a console login lasts at most, even if it is in use.
	MaxLogin time.Duration `toml:"max_login" default:"8h" min:"1m" max:"30d"`
	// How many console logins a user may have at the same time. A further one ends the oldest.
	MaxLogins int `toml:"max_logins" default:"10" min:"1" max:"1000"`
	// The minimum number of characters in a password that users choose in the console.
	MinPassword int `toml:"min_password" default:"10" min:"1" max:"1024" decides:"yes"`
	// How many app passwords users may create for themselves.
	MaxAppPasswords int `toml:"max_app_passwords" default:"50" min:"0" max:"1000" decides:"yes"`
	// The maximum number of connections to the console. Further ones have to wait.
	MaxConnections int `toml:"max_connections" default:"200" min:"1" max:"100000"`
	// How long a client may take to send a request, and to read the response.
	Timeout time.Duration `toml:"timeout" default:"30s" min:"100ms" max:"10m"`
}

// checkHTTP reports a fault if an address is neither empty nor one for a listener. It returns
// whether there is a listener.
func (d *decoder) checkHTTP(key, address, example string) bool {
	if address == "" {
		return false
	}
	err := checkAddress("tcp", address)
	if err != nil {
		d.fault(key, "%q %v; allowed: host:port such as %q, or nothing", address, err, example)
	}
	return err == nil
}

// domainName matches names that an authority can check.
var domainName = lazy.Regexp(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z]([a-z0-9-]{0,61}[a-z0-9])$`)

func (d *decoder) checkACME(a *ACME) {
	if len(a.Domains) == 0 {
		return
	}
	for _, name := range a.Domains {
		if !domainName().MatchString(name) {
			d.fault("acme.domains", "%q; allowed: full names in DNS in lower case, such as \"mail.example.org\"", name)
		}
	}
	if a.Email != "" {
		if parsed, err := mail.ParseAddress(a.Email); err != nil || parsed.Address != a.Email {
			d.fault("acme.email", "%q; allowed: an address such as \"postmaster@example.org\", or nothing", a.Email)
		}
	}
	if u, err := url.Parse(a.Directory); err != nil || u.Scheme != "https" || u.Host == "" {
		const example = "https://acme-v02.api.letsencrypt.org/directory"
		d.fault("acme.directory", "%q; allowed: the URL of a certificate authority, such as %q", redacted(a.Directory), example)
	}
	d.together("acme", "eab_kid", a.EABKeyID, "eab_hmac_key", a.EABHMACKey)
	if _, err := a.EABKey(); err != nil {
		d.fault("acme.eab_hmac_key", "is not in Base64; copy the HMAC key that the authority shows to its customers")
	}
	if !a.AcceptTerms {
		d.fault("acme.accept_terms", "must be true: the authority requires that you accept its terms")
	}
	if err := checkAddress("tcp", a.Listen); err != nil {
		d.fault("acme.listen", "%q %v; allowed: host:port such as \":80\"", a.Listen, err)
	}
}

func (d *decoder) checkAutoconfig(c *Config) {
	a := &c.Autoconfig
	if a.Listen == "" {
		return
	}
	d.checkHTTP("autoconfig.listen", a.Listen, ":443")
	if a.TLS && len(c.TLS.Certificates) == 0 {
		d.fault("autoconfig.tls", "needs tls.certificates")
	}
	for _, s := range []struct{ key, address, example string }{
		{"autoconfig.imap", a.IMAP, "mail.example.org:993"},
		{"autoconfig.submission", a.Submission, "mail.example.org:465"},
	} {
		err := checkAddress("tcp", s.address)
		if host, _, _ := net.SplitHostPort(s.address); err != nil || host == "" {
			d.fault(s.key, "%q; allowed: the host and port that clients connect to, such as %q", s.address, s.example)
		}
	}
}

func (d *decoder) checkConsole(c *Config) {
	o := &c.Console
	if o.AdminUser != "" && c.Store.Kind != StoreNone {
		d.fault("console.admin_user", `is only for store.kind = "none"; with a store, run "imapd user add NAME --admin"`)
	} else if (o.AdminUser == "") != (o.AdminPassword == "") || o.AdminUser != "" && len(o.AdminPassword) < o.MinPassword {
		d.fault("console.admin_password", "needs admin_user, and at least min_password (%d) characters", o.MinPassword)
	}
	if !d.checkHTTP("console.listen", o.Listen, ":8443") {
		return
	}
	host, _, _ := net.SplitHostPort(o.Listen)
	switch {
	case o.TLS && len(c.TLS.Certificates) == 0:
		d.fault("console.tls", "needs tls.certificates")
	case !o.TLS && !isLoopback(host):
		d.fault("console.tls", `false is allowed only if console.listen is a loopback address such as "127.0.0.1:8080", `+
			"because passwords would cross the network without encryption")
	}
}
