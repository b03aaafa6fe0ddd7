package config

import (
	"net"
	"slices"
	"strings"
	"time"
)

// An Upstream is another IMAP server that keeps the mail of some users.
type Upstream struct {
	// The backend's name in logs, metrics and commands, made of lower-case letters, digits and
	// hyphens. Choose one that can stay, because the records of moved and migrated users and the
	// IDs of mailboxes and events depend on it.
	Name string `toml:"name" required:"yes"`
	// The backend's IMAP server, as `host` or `host:port`. It is required unless you set `servers`
	// or `lookup`. The port defaults to 993 with implicit TLS, and to 143 otherwise. If you list
	// several addresses, separated by spaces, the first one that accepts a connection is used.
	// `"srv:example.org"` looks up the domain's SRV records for `_imaps._tcp` or `_imap._tcp`.
	Address string `toml:"address"`
	// How IMAP is proxied. With `track`, Starling interprets each command and runs it on
	// connections that clients share. With `relay`, each client gets its own connection, and
	// commands pass unchanged after the login. See
	// docs/guides/proxy.md#choose-a-mode.
	Mode string `toml:"mode" default:"track" oneof:"track relay"`
	// The name of an `auth.source` that knows each user's account and server, and verifies the
	// password if it has one. Users for whom it names no server go to `address` or to one of
	// `servers`. See docs/guides/user-lookup.md.
	Lookup string `toml:"lookup" empty:"widens"`
	// Whether Starling tests the backend with a made-up user after a login that `lookup` has not
	// verified, and refuses the login if any password works. `imapd check-upstream` also obeys this.
	// Turn it off only if the backend accepts everybody on purpose. See
	// docs/reference/password-probes.md.
	ProbePasswords bool `toml:"probe_passwords" default:"true"`
	// How many different servers from `lookup` may be in use at the same time.
	MaxServers int `toml:"max_servers" default:"1000" min:"1" max:"100000"`
	// A pool of servers with shared storage, to use instead of `address`. Each user is on one of
	// them at a time, whichever nodes their clients use. See docs/guides/server-pools.md.
	Servers []string `toml:"servers"`
	// Whether a pool assigns servers by user or by domain. With `domain`, all users of a domain are
	// on the same server, so that they can share mailboxes.
	KeepTogether string `toml:"keep_together" default:"user" oneof:"user domain"`
	// How connections to the backend are encrypted. `none` sends passwords in clear text, so it
	// also requires `plaintext` unless the backend is on this machine.
	TLS string `toml:"tls" default:"implicit" oneof:"implicit starttls none"`
	// Whether `tls = "none"` is allowed for a backend on another machine.
	Plaintext bool `toml:"plaintext"`
	// A PEM file with the CAs that are trusted to sign the backend's certificate. If it is empty,
	// the system's CAs are used.
	CAFile string `toml:"ca_file" path:"yes" empty:"widens"`
	// The name that the backend's certificate must contain. If it is empty, the host in `address`
	// is used.
	ServerName string `toml:"server_name" empty:"widens"`
	// Where POP3 clients are passed on to: a port on the user's server, such as `":995"`, or
	// `host:port`. If it is empty, these users have no POP3. Ports 995 and 465 use implicit TLS,
	// and other ports use STARTTLS unless `tls` is `"none"`. Write `starttls://host:port` to use
	// STARTTLS even then. The host of one of `servers` stands for the user's server.
	POP3 string `toml:"pop3"`
	// Where ManageSieve clients are passed on to, in the same form as `pop3`, except that a host always
	// stands for itself. If it is empty, these users have no ManageSieve.
	ManageSieve string `toml:"managesieve"`
	// Where submission clients are passed on to, in the same form as `managesieve`. If it is empty, these
	// users cannot send through Starling.
	Submission string `toml:"submission"`
	// Where deliveries are passed on to, in the same form as `pop3`, or as `unix:` and the absolute
	// path of a socket. STARTTLS is only used if the server offers it. If this is empty, mail for
	// these users is deferred.
	LMTP string `toml:"lmtp"`
	// Patterns for the login names that belong to this backend, each with at most one `*`, such as
	// `"bob"`, `"*@example.org"` or `"*"`. The first table that matches is used. Backends take
	// precedence over the built-in store, except for the users in `proxy.local`.
	Users []string `toml:"users" required:"yes"`
	// Whether clients see the backend's own hierarchy separator. With `false`, they see `/`, which
	// relay mode does not allow. All nodes need the same value, and clients may download nested
	// mailboxes again after a change. See docs/guides/direct-connections.md.
	KeepSeparator bool `toml:"keep_separator" default:"true"`
	// Whether clients are offered UTF8=ACCEPT in tracking mode even if the backend lacks it. All nodes
	// need the same value. After a change, Thunderbird takes folders with accents for new ones. See
	// docs/guides/client-setup.md#folder-names-in-thunderbird.
	EmulateUTF8 bool `toml:"emulate_utf8"`
	// Whether Starling logs in to the backend with only the part of the name before the `@`.
	// LMTP recipients lose their domain too, which stops Sieve's vacation replies. See
	// docs/guides/protocols.md#system-users.
	StripDomain bool `toml:"strip_domain"`
	// Whether a client may log in as another user, through the authorization identity of
	// AUTHENTICATE PLAIN, if the backend permits it. Never turn this on for a server that ignores
	// the identity, such as Courier, or every user can read everyone else's mail.
	Identities bool `toml:"identities"`
	// How Starling logs in to the backend. `pass` uses the client's password or token for all
	// connections. `master` verifies it with one login and then connects as `master_user`, so
	// sessions outlive their tokens, but each of a user's passwords gets the master user's rights
	// in the account. `oauth` accepts only app passwords that Starling has issued, and connects
	// with tokens from `upstream.oauth`.
	Login string `toml:"login" default:"pass" oneof:"pass master oauth"`
	// Whether users can log in with app passwords that an administrator has issued, for which Starling
	// opens their accounts as `master_user`. `allow` accepts them besides the backend's passwords, and
	// `require` instead of those. This needs Dovecot, `login = "master"` and a store, and excludes
	// `lookup`. See docs/guides/access.md.
	AppPasswords string `toml:"app_passwords" default:"off" oneof:"off allow require"`
	// The name of a backend account that may log in on behalf of any user.
	MasterUser string `toml:"master_user"`
	// The password of `master_user`.
	MasterPassword string `toml:"master_password" secret:"yes"`
	// How a master login names the user. `authzid` uses the authorization identity of AUTHENTICATE
	// PLAIN, and `separator` uses a login name such as Dovecot's `bob*master`.
	MasterStyle string `toml:"master_style" default:"authzid" oneof:"authzid separator"`
	// The text between the two names with `master_style = "separator"`.
	MasterSeparator string `toml:"master_separator" default:"*"`
	// The mechanisms with which the backend accepts clients' OAuth 2.0 tokens: `xoauth2`,
	// `oauthbearer` or both. With `login = "oauth"`, leave this empty unless clients may also bring
	// their own tokens.
	Tokens []string `toml:"tokens"`
	// Whether Starling sends each client's address before the login, in the ID field
	// `x-originating-ip`. The backend must trust this node (`login_trusted_networks` in Dovecot).
	// Servers that Starling recognizes as Dovecot always get the address.
	ForwardAddress bool `toml:"forward_address"`
	// Whether clients with the same password share connections even though the backend or the
	// lookup sees their different addresses. This saves connections, but after the backend closes
	// them, the address of the latest login counts for all clients. Do not turn it on if you
	// restrict users by address.
	ShareAddresses bool `toml:"share_addresses"`
	// The services that expect a PROXY header with each client's address: any of `imap`, `pop3`,
	// `managesieve` and `submission`. The matching setting is `haproxy = yes` in Dovecot, and
	// `smtpd_upstream_proxy_protocol` in Postfix.
	SendProxy []string `toml:"send_proxy"`
	// Whether Starling waits for changes with IDLE or NOTIFY if the backend supports them.
	// Otherwise, it polls all mailboxes. In relay mode, a change needs a restart.
	Idle bool `toml:"idle" default:"true"`
	// Whether one connection watches all of a user's mailboxes with NOTIFY, even if each could have
	// its own. Dovecot then does not hibernate, and is late to report virtual mailboxes and files
	// that other programs deliver. In relay mode, a change needs a restart.
	PreferNotify bool `toml:"prefer_notify"`
	// Whether Starling uses COMPRESS=DEFLATE if the backend supports it, which helps with distant
	// servers. In relay mode, a change needs a restart.
	Compress bool `toml:"compress"`
	// How many commands of one user this node runs on the backend at the same time. A command
	// counts for half a second at most, so slow ones block nobody.
	Connections int `toml:"connections" default:"5" min:"1" max:"1000" decides:"yes"`
	// How many connections this node may use to watch one user's mailboxes. Further mailboxes are
	// watched with NOTIFY, or polled.
	Watchers int `toml:"watchers" default:"50" min:"1" max:"100000" decides:"yes"`
	// How long an unused connection is kept open. One connection always stays for each password or
	// token that has clients.
	MaxIdle time.Duration `toml:"max_idle" default:"1m" min:"1s" max:"1d"`
	// How long a connection that cannot wait in IDLE may be unused before it is tested with a NOOP.
	CheckAfter time.Duration `toml:"check_after" default:"30s" min:"0s" max:"1d"`
	// How long a connection may take to answer a test before it is replaced. A server of a pool has
	// this time, up to five seconds, to answer the last commands of a user who leaves it.
	CheckTimeout time.Duration `toml:"check_timeout" default:"5s" min:"100ms" max:"10m"`
	// The time between this node's IMAP logins to a backend server, once `login_burst` is used up.
	// The default allows 200 logins a second.
	LoginInterval time.Duration `toml:"login_interval" default:"5ms" min:"0s" max:"1m"`
	// How many logins may start at once before `login_interval` applies. Background logins, for
	// which no client is waiting, run at most a quarter of this number at a time.
	LoginBurst int `toml:"login_burst" default:"100" min:"1" max:"100000"`
	// How long a client may wait for its turn to log in to the backend. If it would have to wait
	// longer, it gets a temporary error.
	LoginWait time.Duration `toml:"login_wait" default:"10s" min:"0s" max:"10m"`
	// How long Starling accepts a verified password without asking the backend, even after its last
	// client has left. With `"0s"`, the backend verifies every login. A longer time saves no login
	// unless you raise `max_idle` too, because a client needs a connection that has logged in.
	Trust time.Duration `toml:"trust" default:"1m" min:"0s" max:"1d" decides:"yes"`
	// How long Starling waits before it retries a server that is down. The delay doubles with each
	// attempt, but stays at this value while clients are trying to log in.
	BackoffMin time.Duration `toml:"backoff_min" default:"250ms" min:"10ms" max:"10m"`
	// The longest delay between attempts to reach a server that is down. It cannot be less than
	// `backoff_min`.
	BackoffMax time.Duration `toml:"backoff_max" default:"8s" min:"10ms" max:"1h"`
	// How long Starling waits for a TCP connection to the backend.
	DialTimeout time.Duration `toml:"dial_timeout" default:"10s" min:"100ms" max:"10m"`
	// How long Starling waits for the TLS handshake with the backend.
	TLSTimeout time.Duration `toml:"tls_timeout" default:"10s" min:"100ms" max:"10m"`
	// How long Starling waits for the backend to answer a login.
	LoginTimeout time.Duration `toml:"login_timeout" default:"30s" min:"100ms" max:"10m"`
	// How long Starling waits for the next data of any response other than that to a login. The
	// client is then disconnected, and its command is not repeated. Unless you set this key, NOOP,
	// CHECK, the end of IDLE, the greeting and the node's own commands get only two minutes.
	ResponseTimeout time.Duration `toml:"response_timeout" default:"10m" min:"100ms" max:"1h" also:"BackgroundTimeout"`
	// BackgroundTimeout is for the node's own commands: ResponseTimeout if the file has that key, or else
	// two minutes.
	BackgroundTimeout time.Duration `toml:"-" default:"2m"`
	// How long Starling waits for the backend to read a command. If uploads fail because the backend
	// pauses for longer, raise `keepalive_timeout` too.
	WriteTimeout time.Duration `toml:"write_timeout" default:"30s" min:"100ms" max:"1h"`
	// How long Starling keeps a connection on which nothing is acknowledged any more, for example
	// because a firewall has dropped it. Clients hear of no new mail until then. In relay mode,
	// this does not apply to a server that has merely stopped reading.
	KeepaliveTimeout time.Duration `toml:"keepalive_timeout" default:"30s" min:"3s" max:"1h"`
	// The maximum size of one response from the backend, not counting message bodies.
	MaxResponse Size `toml:"max_response" default:"16MiB" min:"64KiB" max:"1GiB"`
	// The maximum size of a single value in a response that Starling holds in memory.
	MaxValue Size `toml:"max_value" default:"1MiB" min:"4KiB" max:"256MiB"`
	// How much memory the results of one operation on the backend may take.
	MaxMemory Size `toml:"max_memory" default:"32MiB" min:"64KiB" max:"4GiB"`
	// How much unneeded data from the backend Starling skips during one operation.
	MaxSkip Size `toml:"max_skip" default:"4MiB" min:"4KiB" max:"1GiB"`
	// How deeply lists may be nested in the backend's responses.
	MaxDepth int `toml:"max_depth" default:"256" min:"10" max:"10000"`
	// The maximum number of items in one FETCH response from the backend.
	MaxItems int `toml:"max_items" default:"1024" min:"64" max:"100000"`
	// This table names the provider of the tokens for a backend with `login = "oauth"`. See
	// docs/guides/oauth.md.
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

// The values of Upstream.AppPasswords other than "off".
const (
	AppPasswordsAllow   = "allow"
	AppPasswordsRequire = "require"
)

// MasterAppPasswords reports whether app passwords open the backend's accounts through its master user.
func (u *Upstream) MasterAppPasswords() bool {
	return u.AppPasswords == AppPasswordsAllow || u.AppPasswords == AppPasswordsRequire
}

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
	// The users who stay in the built-in store even though a backend's patterns match them. The
	// patterns have the same form as in `upstream.users`.
	Local []string `toml:"local" reload:"yes" empty:"widens"`
	// The submission server for users of the built-in store, as `host:port`.
	Submission string `toml:"submission" reload:"yes"`
	// With `["submission"]`, that server gets a PROXY header with each client's address.
	SendProxy []string `toml:"send_proxy" reload:"yes"`
	// The maximum number of POP3, ManageSieve and submission clients on this node. Each takes two
	// file descriptors, and also counts towards `imap.max_per_user` and `imap.max_per_address`.
	MaxRelayed int `toml:"max_relayed" default:"5000" min:"1" max:"1000000"`
	// The file with the key that encrypts the stored tokens for `login = "oauth"`. With the
	// embedded store, the first sign-in creates it. With PostgreSQL, give all nodes the same file.
	// `imapd backup` does not copy it. See docs/guides/oauth.md#the-key.
	OAuthKeyFile string `toml:"oauth_key_file" default:"oauth.key" path:"yes" reload:"yes"`
	// How soon another node takes over if the node that sends a mailbox's webhooks fails.
	Takeover time.Duration `toml:"takeover" default:"1s" min:"10ms" max:"1m"`
	// The time between polls of a mailbox that has just changed. Starling polls mailboxes without
	// IDLE, including those that NOTIFY watches, in case the backend leaves out a change.
	PollMin time.Duration `toml:"poll_min" default:"2s" min:"100ms" max:"1h" reload:"yes"`
	// The longest time between polls. The interval grows to this value while a mailbox does not
	// change. It cannot be less than `poll_min`.
	PollMax time.Duration `toml:"poll_max" default:"30s" min:"100ms" max:"1d" reload:"yes"`
	// How often Starling restarts IDLE on a backend, since servers may end it after 30 minutes.
	IdleRenew time.Duration `toml:"idle_renew" default:"28m" min:"1s" max:"29m" reload:"yes"` // RFC 2177
	// How often a watched mailbox is compared in full, in case the backend has failed to report a
	// change. Dovecot checks mailboxes in IDLE itself, so these are compared at most every
	// `idle_renew`.
	CompareInterval time.Duration `toml:"compare_interval" default:"5m" min:"1s" max:"1d" reload:"yes"`
	// How much memory is used to cache the envelopes, structures, sort orders and flags of messages
	// on backends. `"0"` disables the cache.
	CacheSize Size `toml:"cache_size" default:"64MiB" min:"0" max:"64GiB"`
	// The largest upload that is buffered in memory. Starling receives each message completely
	// before it sends it to the backend, and keeps larger ones in files in `server.data_dir`.
	SpoolMemory Size `toml:"spool_memory" default:"64KiB" min:"1KiB" max:"64MiB"`
	// How much disk space all buffered uploads may use together.
	SpoolSize Size `toml:"spool_size" default:"4GiB" min:"1MiB" max:"16TiB"`
	// The largest message that a client may upload to a backend. If you only set
	// `imap.append_limit`, that value applies here too.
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
	return c.StoreServes(protocol) || c.Proxy.Service(protocol) != "" || c.BackendServes(protocol)
}

// BackendServes reports whether a backend has a service.
func (c *Config) BackendServes(protocol string) bool {
	return slices.ContainsFunc(c.Upstreams, func(u Upstream) bool { return u.Service(protocol) != "" })
}

// StoreServes reports whether the built-in store has a service itself.
func (c *Config) StoreServes(protocol string) bool {
	return c.Store.Kind != StoreNone && (protocol == ProtocolPOP3 || protocol == ProtocolPOP3S || protocol == ProtocolManageSieve)
}

// Service returns the address of a service for the users of the backend: host:port, :port for the
// user's server, or nothing.
func (u *Upstream) Service(protocol string) string {
	return service(protocol, u.POP3, u.ManageSieve, u.Submission)
}

// Service returns the address of a service for local users, or nothing.
func (p *Proxy) Service(protocol string) string {
	return service(protocol, "", "", p.Submission)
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
