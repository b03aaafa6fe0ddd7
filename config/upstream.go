package config

import (
	"net"
	"slices"
	"strings"
	"time"
)

// An Upstream is another IMAP server that keeps the mail of some users.
type Upstream struct {
	// The name in logs and metrics: lower-case letters, digits and hyphens. Records of moved and migrated
	// users refer to it, and so do the IDs of mailboxes and events, so choose one that can stay.
	Name string `toml:"name" example:"dovecot"`
	// host or host:port. The default port is 993, or 143 if tls is not "implicit". If the server has
	// several addresses, separate them by spaces: the first one that accepts a connection is used.
	// "srv:example.org" stands for the hosts in the domain's SRV records of _imaps._tcp or _imap._tcp.
	Address string `toml:"address" example:"imap.example.org"`
	// track: Starling runs the clients' commands, on connections that they share. relay: each client
	// gets a connection of its own, and bytes pass unchanged after the login; it needs keep_separator
	// (docs/guides/proxy.md#choose-a-mode).
	Mode string `toml:"mode" default:"track" oneof:"track relay"`
	// The name of an [[auth.source]] that knows the account and the server of each user, and verifies
	// the password if it has one. Users for whom it names no server are at address, which may be
	// empty, or on one of servers.
	Lookup string `toml:"lookup"`
	// How many servers lookup may name at the same time.
	MaxServers int `toml:"max_servers" default:"1000" min:"1" max:"100000"`
	// A pool of backends over shared storage, instead of address. A user is on one of them at a
	// time, whichever nodes the clients use ([director]).
	Servers []string `toml:"servers"`
	// With servers. user: each user has one server. domain: all users of a domain have the same one,
	// so that they can share mailboxes.
	KeepTogether string `toml:"keep_together" default:"user" oneof:"user domain"`
	// implicit (TLS from the first byte), starttls, or none: passwords are sent in clear text. none
	// is allowed for addresses of this machine; for other addresses it also needs plaintext = true.
	TLS       string `toml:"tls" default:"implicit" oneof:"implicit starttls none"`
	Plaintext bool   `toml:"plaintext"`
	// The backend's certificate: a file with the accepted certificate authorities (PEM; empty: the
	// system's), and the name that the certificate must contain (empty: the host of address).
	CAFile     string `toml:"ca_file" path:"yes"`
	ServerName string `toml:"server_name"`
	// Other services of the same users: a port of the user's server, such as ":995", or host:port.
	// Starling passes the clients of a listener with this protocol, and mail that arrives by LMTP,
	// to them. Ports 995 and 465 have TLS from the first byte; other ports begin with STARTTLS
	// unless tls is "none" (for lmtp, if the server offers it). "starttls://host:port" has STARTTLS
	// in spite of tls = "none". lmtp may also be "unix:" and the absolute path of a socket. Empty: not
	// available.
	POP3        string `toml:"pop3"`
	ManageSieve string `toml:"managesieve"`
	Submission  string `toml:"submission"`
	LMTP        string `toml:"lmtp"`
	// Patterns for the names of this table's users, each with at most one *: "bob",
	// "*@example.org", "*". The first match decides, in the order of the tables. Backends take
	// precedence over local users, unless [proxy] local names the user.
	Users []string `toml:"users" example:"*"`
	// Show clients the backend's own hierarchy separator, so that mailboxes have the same names as
	// with a direct connection. If false, clients see "/". Give all nodes the same value. After a
	// change, clients may download nested mailboxes again (docs/guides/direct-connections.md).
	KeepSeparator bool `toml:"keep_separator"`
	// Log in to the backend with only the part of the name before the @.
	StripDomain bool `toml:"strip_domain"`
	// Allow a login as another user, named by the authorization identity of AUTHENTICATE PLAIN, if
	// the backend permits it. Never set this for servers that ignore the identity, such as
	// Courier: every user could then read the mail of all others.
	Identities bool `toml:"identities"`
	// pass: use the client's password or token for all connections. master: use them for one login
	// to verify them, then connect as master_user. Then clients outlive their tokens, but all
	// passwords of a user get the master's rights in the account. oauth: accept only app passwords
	// that Starling has issued, and connect with OAuth 2.0 tokens ([upstream.oauth]).
	Login          string `toml:"login" default:"pass" oneof:"pass master oauth"`
	MasterUser     string `toml:"master_user"`
	MasterPassword string `toml:"master_password" secret:"yes"`
	// How master_user names the user: authzid (by the authorization identity of AUTHENTICATE PLAIN)
	// or separator (by a login name such as bob*master, as in Dovecot).
	MasterStyle     string `toml:"master_style" default:"authzid" oneof:"authzid separator"`
	MasterSeparator string `toml:"master_separator" default:"*"`
	// Mechanisms for OAuth 2.0 tokens that the backend accepts from clients: xoauth2, oauthbearer.
	// Leave it empty with login = "oauth", unless clients may also bring their own tokens.
	Tokens []string `toml:"tokens"`
	// Send each client's address before the login, by ID (x-originating-ip). The server must trust
	// this node (Dovecot: login_trusted_networks). Servers with Dovecot's greeting always receive
	// the address.
	ForwardAddress bool `toml:"forward_address"`
	// Let clients with the same password share connections, even if the backend or the lookup learns
	// their different addresses. That saves connections, but when the backend ends them, the address
	// of the last login decides for all clients. Do not set it if you restrict users by address.
	ShareAddresses bool `toml:"share_addresses"`
	// The services whose servers expect a PROXY header with each client's address (Dovecot:
	// haproxy = yes; Postfix: smtpd_upstream_proxy_protocol): imap, pop3, managesieve, submission.
	SendProxy []string `toml:"send_proxy"`
	// Wait for changes with IDLE or NOTIFY if the server offers them. If false, mailboxes are polled
	// (poll_min, poll_max).
	Idle bool `toml:"idle" default:"true"`
	// Watch a user's mailboxes with NOTIFY on one connection, even if each could have its own. Dovecot
	// then reports virtual mailboxes and files delivered by other programs late, and does not hibernate.
	PreferNotify bool `toml:"prefer_notify"`
	// Use COMPRESS=DEFLATE if the server has it. Useful for distant servers.
	Compress bool `toml:"compress"`
	// Limits for each user on this node: commands that run at once, and connections that watch a
	// mailbox. Further mailboxes are watched with NOTIFY, or polled. A command counts for half a second
	// at most, so slow ones block nobody.
	Connections int `toml:"connections" default:"5" min:"1" max:"1000"`
	Watchers    int `toml:"watchers" default:"50" min:"1" max:"100000" decides:"yes"`
	// How long an unused connection is kept; one stays for each password or token that has clients.
	// One that cannot wait in IDLE is tested by a NOOP if it was unused for check_after. A connection
	// that does not answer within check_timeout is replaced.
	MaxIdle      time.Duration `toml:"max_idle" default:"1m" min:"1s" max:"1d"`
	CheckAfter   time.Duration `toml:"check_after" default:"30s" min:"0s" max:"1d"`
	CheckTimeout time.Duration `toml:"check_timeout" default:"5s" min:"100ms" max:"10m"`
	// The rate of this node's IMAP logins to the backend: login_burst logins may come together, further
	// ones every login_interval. A client that would have to wait longer than login_wait is refused
	// temporarily. At most a quarter of login_burst logins for which no client waits run at once.
	LoginInterval time.Duration `toml:"login_interval" default:"5ms" min:"0s" max:"1m"`
	LoginBurst    int           `toml:"login_burst" default:"100" min:"1" max:"100000"`
	LoginWait     time.Duration `toml:"login_wait" default:"10s" min:"0s" max:"10m"`
	// How long a verified password is accepted without asking the server, also after its last client
	// has left. "0s": every login asks the server.
	Trust time.Duration `toml:"trust" default:"1m" min:"0s" max:"1d" decides:"yes"`
	// Wait before the next attempt to reach a server that is down: backoff_min, then doubled each
	// time, up to backoff_max. While clients try to log in, it stays at backoff_min.
	BackoffMin time.Duration `toml:"backoff_min" default:"250ms" min:"10ms" max:"10m"`
	BackoffMax time.Duration `toml:"backoff_max" default:"8s" min:"10ms" max:"1h"`
	// Time limits: to connect, for the TLS handshake, for the answer to a login, for the next data
	// of any other answer, and for the server to read a command.
	DialTimeout     time.Duration `toml:"dial_timeout" default:"10s" min:"100ms" max:"10m"`
	TLSTimeout      time.Duration `toml:"tls_timeout" default:"10s" min:"100ms" max:"10m"`
	LoginTimeout    time.Duration `toml:"login_timeout" default:"30s" min:"100ms" max:"10m"`
	ResponseTimeout time.Duration `toml:"response_timeout" default:"1m" min:"100ms" max:"1h"`
	WriteTimeout    time.Duration `toml:"write_timeout" default:"30s" min:"100ms" max:"1h"`
	// When to give up a connection whose other end confirms nothing any more, for example because a
	// firewall has forgotten it. Until then, clients learn of no new mail. With mode = "relay", a
	// server that only stops reading is not given up.
	KeepaliveTimeout time.Duration `toml:"keepalive_timeout" default:"30s" min:"3s" max:"1h"`
	// Limits of the server's responses: size of one response without message bodies, size of one
	// value in memory, memory for the results of one operation, bytes skipped in one operation,
	// nesting of lists, and items of one FETCH response.
	MaxResponse Size `toml:"max_response" default:"16MiB" min:"64KiB" max:"1GiB"`
	MaxValue    Size `toml:"max_value" default:"1MiB" min:"4KiB" max:"256MiB"`
	MaxMemory   Size `toml:"max_memory" default:"32MiB" min:"64KiB" max:"4GiB"`
	MaxSkip     Size `toml:"max_skip" default:"4MiB" min:"4KiB" max:"1GiB"`
	MaxDepth    int  `toml:"max_depth" default:"256" min:"10" max:"10000"`
	MaxItems    int  `toml:"max_items" default:"1024" min:"64" max:"100000"`
	// The provider of the tokens, for login = "oauth" (docs/guides/oauth.md).
	OAuth UpstreamOAuth `toml:"oauth"`
}

// The values of Upstream.TLS.
const (
	UpstreamImplicit = "implicit" // TLS from the first byte
	UpstreamStartTLS = "starttls"
	UpstreamNone     = "none" // no TLS
)

// The values of Upstream.Mode.
const (
	ModeTrack = "track"
	ModeRelay = "relay"
)

// The values of Upstream.KeepTogether.
const (
	KeepUser   = "user"
	KeepDomain = "domain"
)

// The values of Upstream.Login: how users log in to a backend.
const (
	LoginPass   = "pass"   // with the client's credentials
	LoginMaster = "master" // as a master user, after the client's password was verified
	LoginOAuth  = "oauth"  // with the account's token, after the client's app password was verified
)

// The values of Upstream.MasterStyle: how the master user names the user to act for.
const (
	MasterAuthzid   = "authzid"   // by SASL's authorization identity
	MasterSeparator = "separator" // by a name such as user*master
)

// The values of Upstream.Tokens: the mechanisms for logins with a token.
const (
	TokenXOAuth2     = "xoauth2"
	TokenOAuthBearer = "oauthbearer"
)

// HostPort returns the address with its port. For a pool of servers, it is the address of the first.
func (u *Upstream) HostPort() string {
	if len(u.Servers) > 0 {
		return u.hostPort(u.Servers[0])
	}
	return u.hostPort(u.Address)
}

// ServerAddresses returns the addresses in Servers with their ports.
func (u *Upstream) ServerAddresses() []string {
	list := make([]string, len(u.Servers))
	for i, s := range u.Servers {
		list[i] = u.hostPort(s)
	}
	return list
}

// Host returns the host of the first address. It is empty if only the DNS knows it.
func (u *Upstream) Host() string {
	host, _, _ := net.SplitHostPort(strings.Split(u.HostPort(), " ")[0])
	if host == "srv" {
		return ""
	}
	return host
}

// hostPort adds the port to each address that has none.
func (u *Upstream) hostPort(address string) string {
	if list := strings.Fields(address); len(list) != 1 {
		for i, a := range list {
			list[i] = u.hostPort(a)
		}
		return strings.Join(list, " ")
	}
	if _, _, err := net.SplitHostPort(address); err == nil || strings.HasPrefix(address, srvPrefix) {
		return address
	}
	port := "143"
	if u.TLS == UpstreamImplicit {
		port = "993"
	}
	return net.JoinHostPort(strings.Trim(address, "[]"), port)
}

// srvPrefix is the beginning of an address that stands for the SRV records of a domain.
const srvPrefix = "srv:"

// loopback reports whether all addresses are loopback addresses or "localhost".
func (u *Upstream) loopback() bool {
	for _, a := range append(strings.Fields(u.hostPort(u.Address)), u.ServerAddresses()...) {
		if host, _, err := net.SplitHostPort(a); err != nil || !isLoopback(host) {
			return false
		}
	}
	return true
}

// Proxy has the settings that apply to all backends.
type Proxy struct {
	// Users who are in the local store even if the patterns of an [[upstream]] match. Patterns
	// as in [[upstream]].
	Local []string `toml:"local" reload:"yes"`
	// Services for local users, as host:port: a Dovecot server beside Starling can provide them
	// (docs/guides/sieve.md).
	POP3        string `toml:"pop3" reload:"yes"`
	ManageSieve string `toml:"managesieve" reload:"yes"`
	Submission  string `toml:"submission" reload:"yes"`
	// The services above that expect a PROXY header, as in [[upstream]].
	SendProxy []string `toml:"send_proxy" reload:"yes"`
	// Limit for the connections of clients with these protocols, of all users together. They also
	// count for imap.max_per_user and imap.max_per_address, and each takes two open files.
	MaxRelayed int `toml:"max_relayed" default:"5000" min:"1" max:"1000000"`
	// The key that encrypts the tokens for login = "oauth" in the store. With SQLite
	// it is created at the first sign-in. With PostgreSQL give all nodes the same file. "imapd
	// backup" does not copy it (docs/guides/oauth.md).
	OAuthKeyFile string `toml:"oauth_key_file" default:"oauth.key" path:"yes" reload:"yes"`
	// How soon another node takes over if the node that sends a mailbox's webhooks fails.
	Takeover time.Duration `toml:"takeover" default:"1s" min:"10ms" max:"1m"`
	// The time between polls of mailboxes without IDLE. It is poll_min after a change, and grows up
	// to poll_max while nothing changes. Mailboxes that NOTIFY watches are polled too, in case the
	// server leaves a change out.
	PollMin time.Duration `toml:"poll_min" default:"2s" min:"100ms" max:"1h" reload:"yes"`
	PollMax time.Duration `toml:"poll_max" default:"30s" min:"100ms" max:"1d" reload:"yes"`
	// How often IDLE is renewed. Servers may end IDLE after 30 minutes.
	IdleRenew time.Duration `toml:"idle_renew" default:"28m" min:"1s" max:"29m" reload:"yes"` // RFC 2177
	// How often a watched mailbox is compared as a whole, in case the server has not reported a
	// change. Dovecot checks mailboxes in IDLE itself: these are compared at most every idle_renew.
	CompareInterval time.Duration `toml:"compare_interval" default:"5m" min:"1s" max:"1d" reload:"yes"`
	// Memory for cached envelopes, structures, sort orders and flags of messages on backends.
	// 0: no cache.
	CacheSize Size `toml:"cache_size" default:"64MiB" min:"0" max:"64GiB"`
	// An appended message is received completely before it is sent to the backend. Messages up to
	// spool_memory are buffered in memory, larger ones in files below data_dir. spool_size limits
	// the total size of these files.
	SpoolMemory Size `toml:"spool_memory" default:"64KiB" min:"1KiB" max:"64MiB"`
	SpoolSize   Size `toml:"spool_size" default:"4GiB" min:"1MiB" max:"16TiB"`
	// The largest message that a client may append to a backend. If the file has only
	// imap.append_limit, that value applies here too.
	AppendLimit Size `toml:"append_limit" default:"2GiB" min:"64KiB" max:"4GiB" reload:"yes"`
}

// inheritAppendLimit lets a limit that the operator has set for all users apply to backends too.
func (c *Config) inheritAppendLimit(tree map[string]any) {
	imap, _ := tree["imap"].(map[string]any)
	proxy, _ := tree["proxy"].(map[string]any)
	if imap["append_limit"] != nil && proxy["append_limit"] == nil {
		c.Proxy.AppendLimit = c.IMAP.AppendLimit
	}
}

// forwardedMaxMessage is the default of lmtp.max_message on a node that passes mail on.
const forwardedMaxMessage = 2 << 30

// raiseMaxMessage keeps a default from bouncing mail that a backend accepts. It holds for all
// recipients, because LMTP announces its limit before it knows them.
func (c *Config) raiseMaxMessage(tree map[string]any) {
	lmtp, _ := tree["lmtp"].(map[string]any)
	forwards := slices.ContainsFunc(c.Upstreams, func(u Upstream) bool { return u.LMTP != "" })
	if forwards && lmtp["max_message"] == nil {
		c.LMTP.MaxMessage = forwardedMaxMessage
	}
}

// Upstream finds the backend of a user with this normalised name. It returns the index in
// Upstreams, or -1 for a local user. It first tries the patterns of Proxy.Local, then those of each
// backend in order. The first match decides.
func (c *Config) Upstream(name string) int {
	if serves(c.Proxy.Local, name) {
		return -1
	}
	for i := range c.Upstreams {
		if serves(c.Upstreams[i].Users, name) {
			return i
		}
	}
	return -1
}

// relays reports whether clients of a protocol can be passed to a server.
func (c *Config) relays(protocol string) bool {
	return c.Proxy.Service(protocol) != "" || slices.ContainsFunc(c.Upstreams, func(u Upstream) bool { return u.Service(protocol) != "" })
}

// Service returns the address of a service for the users of the backend: host:port, :port for the
// user's server, or nothing.
func (u *Upstream) Service(protocol string) string {
	return service(protocol, u.POP3, u.ManageSieve, u.Submission)
}

// Service returns the address of a service for local users, or nothing.
func (p *Proxy) Service(protocol string) string {
	return service(protocol, p.POP3, p.ManageSieve, p.Submission)
}

func service(protocol, pop3, managesieve, submission string) string {
	switch protocol {
	case ProtocolPOP3, ProtocolPOP3S:
		return pop3
	case ProtocolManageSieve:
		return managesieve
	case ProtocolSubmission, ProtocolSubmissions:
		return submission
	}
	return ""
}

// StartTLSPrefix begins the address of a service that has STARTTLS, whatever Upstream.TLS says.
const StartTLSPrefix = "starttls://"

// BeginsWithTLS reports whether the port of an address is one for POP3 or submission with TLS from
// the first byte.
func BeginsWithTLS(address string) bool {
	return strings.HasSuffix(address, ":995") || strings.HasSuffix(address, ":465")
}

// serves reports whether one of the patterns matches name. A pattern may contain one *, which
// matches any text, even an empty one. Upper and lower case are the same.
func serves(patterns []string, name string) bool {
	for _, p := range patterns {
		before, after, wild := strings.Cut(strings.ToLower(p), "*")
		if !wild && before == name {
			return true
		}
		if wild && len(name) >= len(before)+len(after) && strings.HasPrefix(name, before) && strings.HasSuffix(name, after) {
			return true
		}
	}
	return false
}

// onUsersServer reports whether the address of a service is only a port of the user's server.
func onUsersServer(address string) bool {
	return strings.HasPrefix(strings.TrimPrefix(address, StartTLSPrefix), ":")
}
