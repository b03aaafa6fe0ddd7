// Package config turns a TOML file into a validated Config. An unknown key is an error. All faults
// of a file are reported together, each with its key, its line and the allowed values.
//
// Instead of a value, the file can name the place of the value. "env:NAME" is replaced by the
// environment variable NAME, and "file:PATH" by the content of a file, without its last line end.
// Both also work for numbers, booleans and lists.
package config

// A Config is the whole configuration. Each setting is a field, with all facts about the setting in
// one place. The comment above the field is for operators. After a change, this copies the comments
// and the default values to docs/reference/settings.md:
//
//	make reference
//
// Each key needs its own comment, in Markdown. The name of another key in backquotes, and the path
// of a page of the manual, become links. The tags of a field are:
//
//	toml:"max_line"     the key; "-": none, because the value follows from other settings
//	default:"64KiB"     the value if the file does not have the key; the elements of a list are
//	                    separated by spaces. No such tag: "", 0 or false
//	also:"Field"        a field with another default, which also gets the value from the file
//	min:"1" max:"9"     bounds
//	oneof:"imap lmtp"   the choices
//	none:"yes"          allows "none", which means no limit
//	reload:"yes"        can change while the server runs
//	path:"yes"          a file or directory; a relative path begins in data_dir
//	spaces:"yes"        a list whose items may contain spaces, see parseList
//	empty:"widens"      env: and file: must yield a value, see emptyWidens
//	secret:"yes"        see Exposed; a reload applies it, see takeSecrets
//	secret:"restart"    a secret that needs a restart
//	kinds:"ldap http"   the kinds of tables that may have this key
//	decides:"yes"       a number that the reference lists among the main settings
//	deletes:"yes"       a time after which mail is deleted, see AmbiguousRetentions
//	required:"yes"      the reference shows no default, because a table without the key is refused
type Config struct {
	// These settings concern the process as a whole. See docs/guides/administration.md.
	Server Server `toml:"server"`
	// Each of these tables opens a port or a Unix socket. If your file has any of them, they
	// replace all default listeners. A node with `store.kind = "none"` does not get the default
	// LMTP socket, so a proxy that accepts deliveries needs its own tables.
	Listen []Listen `toml:"listen"`
	// These settings control TLS between clients and Starling. See docs/guides/certificates.md.
	TLS TLS `toml:"tls"`
	// These settings apply to IMAP clients. Some of the limits also cover the other mail protocols.
	IMAP IMAP `toml:"imap"`
	// These settings control login names, password hashes and brute-force protection. See
	// docs/guides/login-methods.md.
	Auth Auth `toml:"auth"`
	// These settings apply to mail that an MTA delivers to an `lmtp` listener.
	LMTP LMTP `toml:"lmtp"`
	// These settings apply to the Sieve scripts of the built-in store.
	Sieve Sieve `toml:"sieve"`
	// These settings apply to POP3 for users of the built-in store. See docs/guides/pop3.md.
	POP3 POP3 `toml:"pop3"`
	// These settings apply to `sasl` listeners, through which an MTA verifies passwords. See
	// docs/guides/postfix.md.
	SASL SASL `toml:"sasl"`
	// These settings choose and configure the built-in store. A pure proxy only needs `store.kind`.
	Store Store `toml:"store"`
	// Each of these tables defines a backend: another IMAP server that stores the mail of some
	// users. Changing some of its keys disconnects that backend's clients at the reload. See
	// docs/guides/proxy.md and docs/guides/administration.md#which-reloads-disconnect-clients.
	Upstreams []Upstream `toml:"upstream" reload:"yes"`
	// These settings apply to all backends.
	Proxy Proxy `toml:"proxy"`
	// The director assigns each user of a pool (`upstream.servers`) to one server. It needs a
	// quorum of more than half of the voters. Without one, users wait, so that nobody is ever on
	// two servers. See docs/guides/server-pools.md.
	Director Director `toml:"director"`
	// These settings limit the accounts of the built-in store. See docs/guides/quota.md.
	Quota Quota `toml:"quota"`
	// This table defines the standard mailboxes of the built-in store.
	Mailboxes Mailboxes `toml:"mailboxes"`
	// The event bus passes each change to the listeners inside a node. See
	// docs/guides/event-system.md.
	EventBus EventBus `toml:"eventbus"`
	// These settings control the full-text index of the built-in store. See docs/guides/search.md.
	Search Search `toml:"search"`
	// Users of the built-in store can share mailboxes from their mail client, and administrators
	// with `imapd acl`. See docs/guides/sharing.md.
	Sharing Sharing `toml:"sharing"`
	// These settings apply to watched accounts, and to durable groups: listeners such as webhooks,
	// whose events are stored until they have been handled. See docs/guides/events.md.
	Events Events `toml:"events"`
	// Each of these tables sends events to an HTTP receiver. See docs/guides/events.md.
	Webhooks []Webhook `toml:"webhook"`
	// Each of these tables lists accounts on backends whose new mail is reported even while no
	// client is connected. Watches need a store, so `store.kind` cannot be `none`. See
	// docs/guides/watch.md.
	Watches []Watch `toml:"watch" reload:"yes"`
	// Starling can announce new mail on phones through ntfy, Gotify and Apple Mail. See
	// docs/guides/push-notifications.md.
	Push Push `toml:"push"`
	// The tracker keeps the sequence numbers and flags of open mailboxes in memory.
	Tracker Tracker `toml:"tracker"`
	// Nodes that share a PostgreSQL database or the same backends form a cluster to notify each
	// other of changes. See docs/guides/cluster.md.
	Cluster Cluster `toml:"cluster"`
	// The monitoring listener serves `/healthz`, `/readyz` for load balancers, and `/metrics` for
	// Prometheus. See docs/guides/monitoring.md.
	Admin Admin `toml:"admin"`
	// Starling can obtain and renew its certificate from an ACME CA such as Let's Encrypt. See
	// docs/guides/certificates.md.
	ACME ACME `toml:"acme"`
	// Mail clients can fetch their account settings from Starling over HTTP. See
	// docs/guides/client-setup.md.
	Autoconfig Autoconfig `toml:"autoconfig"`
	// The web console shows administrators the cluster, its users and their connections. Users of
	// the built-in store can change their passwords and manage their devices there. See
	// docs/guides/console.md.
	Console Console `toml:"console"`
	// The HTTP API serves control panels and scripts. See docs/guides/api.md.
	API API `toml:"api"`
}

// Default returns the configuration of an empty file.
func Default() *Config {
	c := defaults[Config]()
	c.Listen = []Listen{
		{Address: ":143", Protocol: ProtocolIMAP},
		{Address: ":993", Protocol: ProtocolIMAPS},
		{Address: "unix:lmtp.sock", Protocol: ProtocolLMTP, SocketMode: "0600"},
	}
	c.TLS.Certificates = []Certificate{{Cert: "tls.crt", Key: "tls.key"}}
	c.IMAP.ID = []IDField{{Name: "name", Value: "Starling"}}
	for _, name := range []string{"Drafts", "Sent", "Archive", "Junk", "Trash"} {
		c.Mailboxes.Default = append(c.Mailboxes.Default, Mailbox{Name: name, Use: `\` + name})
	}
	return &c
}

// DefaultUpstream returns an Upstream with the default values.
func DefaultUpstream() Upstream { return defaults[Upstream]() }
