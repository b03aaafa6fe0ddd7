package config

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/format/capability"
)

// The values of IMAP.PlaintextAuth: whether clients may log in without TLS.
const (
	PlaintextNever    = "never"
	PlaintextLoopback = "loopback"
	PlaintextAlways   = "always"
)

// IMAP configures IMAP connections.
type IMAP struct {
	// Whether clients may log in without TLS, which also applies to the other protocols for mail
	// clients. `loopback` allows it only from 127.0.0.0/8 and ::1.
	PlaintextAuth string `toml:"plaintext_auth" default:"never" oneof:"never loopback always"`
	// The webmail servers that may report their user's IP address before the login, in the ID field
	// `x-originating-ip`, for example `["192.0.2.10/32"]`. Starling then uses that address for
	// throttling, limits, logs and `allow_nets`, and passes it to the backend. It never permits a
	// login without TLS.
	OriginatingIPFrom []netip.Prefix `toml:"originating_ip_from" reload:"yes"`
	// Capabilities that Starling does not advertise, to work around a faulty client, for example
	// `["CONDSTORE"]`. Variants (THREAD=REFS for THREAD) and dependent capabilities (QRESYNC for
	// CONDSTORE) are hidden too, but the commands keep working. Only UTF8=ACCEPT cannot be enabled
	// while it is hidden, except in relay mode. STARTTLS, LOGINDISABLED and IMAP4rev1 cannot be hidden.
	HideCapabilities []string `toml:"hide_capabilities" reload:"yes"`
	// The maximum number of IMAP clients on this node.
	MaxConnections int `toml:"max_connections" default:"100000" min:"1" max:"10000000" reload:"yes" decides:"yes"`
	// The maximum number of connections that one user may have on this node, counting IMAP, POP3,
	// ManageSieve and submission together.
	MaxPerUser int `toml:"max_per_user" default:"100" min:"1" max:"10000000" reload:"yes" decides:"yes"`
	// The maximum number of connections from one IP address to this node, counting IMAP, POP3,
	// ManageSieve and submission together.
	MaxPerAddress int `toml:"max_per_address" default:"1000" min:"1" max:"10000000" reload:"yes" decides:"yes"`
	// The largest message that a client may upload to the built-in store. If you set it, it also
	// applies to backends, unless you set `proxy.append_limit` too.
	AppendLimit Size `toml:"append_limit" default:"64MiB" min:"64KiB" max:"4GiB" reload:"yes" decides:"yes"`
	// How many messages a client may upload with one command. Other clients wait while they are
	// stored, for about 0.1 ms per message.
	AppendMessages int `toml:"append_messages" default:"10000" min:"1" max:"100000" reload:"yes"`
	// How much memory all clients together may use for uploads that are not stored yet. This covers
	// a command's small messages, and messages of any size that a client assembles with CATENATE.
	AppendMemory Size `toml:"append_memory" default:"256MiB" min:"1MiB" max:"64GiB" reload:"yes"`
	// The longest line that a client may send after it has logged in. The default has room for a list
	// of about 250,000 UIDs. Unless you set this key or `max_command`, a command with a line of more
	// than 64 KiB may have at most 10,000 arguments, 10 lists of messages, and 64 KiB of strings. A list
	// is one argument.
	MaxLine Size `toml:"max_line" default:"2MiB" min:"1KiB" max:"64MiB" reload:"yes" also:"ExplicitMaxLine"`
	// ExplicitMaxLine is MaxLine if the file has that key, or else 0.
	ExplicitMaxLine Size `toml:"-"`
	// The longest string literal that a client may send after it has logged in. Messages are
	// limited by `append_limit` instead.
	MaxLiteral Size `toml:"max_literal" default:"64KiB" min:"1KiB" max:"64MiB" reload:"yes"`
	// The maximum size of a whole command after the login. Unless you set it, a command of more than
	// 256 KiB may have at most 1,000 arguments, 10 lists, and 16 KiB of search texts and header field names.
	// A search of that size, or with a line of more than 64 KiB, cannot have `RETURN (UPDATE)`. Setting
	// this key lifts these bounds, and a search can then take 100 times its size in memory.
	MaxCommand Size `toml:"max_command" default:"2MiB" min:"1KiB" max:"256MiB" reload:"yes" also:"ExplicitMaxCommand"`
	// ExplicitMaxCommand is MaxCommand if the file has that key, or else 0.
	ExplicitMaxCommand Size `toml:"-"`
	// How many invalid commands a client may send before it has logged in. One more closes the
	// connection.
	MaxBadCommands int `toml:"max_bad_commands" default:"5" min:"1" max:"1000" reload:"yes"`
	// How long a client may take from connecting to logging in successfully.
	LoginTimeout time.Duration `toml:"login_timeout" default:"1m" min:"1s" max:"1h" reload:"yes"`
	// How long a client may pause in the middle of a command.
	CommandTimeout time.Duration `toml:"command_timeout" default:"2m" min:"1s" max:"1h" reload:"yes"`
	// How long a SEARCH, ESEARCH, SORT or THREAD may run before it fails with `NO [LIMIT]`. `"0s"`
	// removes the limit. A backend's own searches have `upstream.response_timeout` instead.
	SearchTimeout time.Duration `toml:"search_timeout" default:"5m" min:"0s" max:"1d" reload:"yes"`
	// How many cores one SEARCH, SORT or THREAD may use. Each command always gets one, and the
	// additional cores of all commands are limited to half of the machine's.
	SearchWorkers int `toml:"search_workers" default:"2" min:"1" max:"100" reload:"yes"`
	// How much memory is used to cache the dates, subjects and addresses by which clients sort.
	// Sorting a million messages by subject takes about 70 MiB, and a SORT or THREAD that alone
	// exceeds the limit fails with `NO [LIMIT]`. Running commands may together use the same amount
	// again, and further ones wait.
	SortMemory Size `toml:"sort_memory" default:"128MiB" min:"1MiB" max:"64GiB" reload:"yes"`
	// How many search results one client may have kept up to date (CONTEXT=SEARCH and
	// CONTEXT=SORT). Further searches return their result with NOUPDATE. In a mailbox of 10,000
	// messages, each takes about 3 KiB of memory, plus 4 bytes per match if it is sorted.
	SearchContexts int `toml:"search_contexts" default:"10" min:"1" max:"1000" reload:"yes"`
	// How many mailboxes one client may follow with NOTIFY, at about 100 bytes of memory each. A
	// client that asks for more, or whose account grows beyond the limit, gets NOTIFICATIONOVERFLOW
	// and no further notifications.
	NotifyLimit int `toml:"notify_limit" default:"5000" min:"1" max:"1000000" reload:"yes"`
	// How much memory is used to cache messages and headers that were just read, so that a user's
	// other devices get them faster. A backend's messages are only served to clients that use the
	// same password, share its connections and have the mailbox open. Messages are dropped after two
	// minutes without a reader. `"0"` disables the cache.
	BodyCache Size `toml:"body_cache" default:"32MiB" min:"0" max:"64GiB" reload:"yes"`
	// How much mail Starling prefetches into `body_cache` when a client reads a backend's messages
	// in order. It never prefetches more than 32 messages, and `"0"` turns this off.
	ReadAhead Size `toml:"read_ahead" default:"512KiB" min:"0" max:"64MiB" reload:"yes"`
	// How long a client may stay silent before it is logged out. RFC 9051 requires at least 30
	// minutes. In IDLE, keep-alives count as activity: see `keepalive`, or in relay mode the backend's.
	Autologout time.Duration `toml:"autologout" default:"30m" min:"1s" max:"1d" reload:"yes"` // less than 30m is for tests
	// How long a client may stop reading its responses before it is disconnected. The default
	// applies after the login; until then, a client has one minute.
	WriteTimeout time.Duration `toml:"write_timeout" default:"5m" min:"1s" max:"1h" reload:"yes" also:"PeerWriteTimeout"`
	// PeerWriteTimeout is for the backends of POP3, ManageSieve and submission, and their clients before
	// the login: WriteTimeout if the file has that key, or else a minute.
	PeerWriteTimeout time.Duration `toml:"-" default:"1m"`
	// How often clients in IDLE get `* OK Still here`, so that NAT routers keep their connections
	// open. Except in relay mode, all connections of a user get it at the same moments, so that a
	// phone wakes once. `"0s"` turns this off. TCP probes for dead clients of all mail protocols begin 30
	// seconds later, but after no less than 2.5 and no more than 10.5 minutes of silence.
	KeepAlive time.Duration `toml:"keepalive" default:"2m" min:"0s" max:"1d" reload:"yes"`
	// How long a client must be silent before its connection releases its buffers.
	ParkAfter time.Duration `toml:"park_after" default:"20ms" min:"1ms" max:"1m" reload:"yes"`
	// Whether clients are offered COMPRESS=DEFLATE.
	Compress bool `toml:"compress" default:"true" reload:"yes"`
	// Whether clients are offered UNAUTHENTICATE, with which a program such as a webmail server can
	// reuse one connection for several users in turn.
	Unauthenticate bool `toml:"unauthenticate" default:"true" reload:"yes"`
	// The fields with which Starling answers the ID command. With an empty list, it answers NIL.
	ID []IDField `toml:"id"`
	// A URI at which users can reach you, such as `"mailto:postmaster@example.org"`. Clients that
	// support METADATA can show it.
	Contact string `toml:"contact"`
	// The login names of submission servers, which may read the messages that clients send by URL
	// (URLAUTH). See docs/guides/postfix.md.
	SubmissionUsers []string `toml:"submission_users"`
}

// An IDField is one field of the answer to ID (RFC 2971).
type IDField struct {
	// The name of the field, such as `"vendor"` or `"support-url"`.
	Name string `toml:"name" required:"yes"`
	// The text that clients see in this field.
	Value string `toml:"value"`
}

// LMTP configures delivery.
type LMTP struct {
	// The largest message that Starling accepts. If you leave this out and any backend has
	// `upstream.lmtp`, the limit is 2 GiB, so that the backend's own limit applies.
	MaxMessage Size `toml:"max_message" default:"64MiB" min:"64KiB" max:"4GiB" decides:"yes"`
	// The maximum number of recipients of one message.
	MaxRecipients int `toml:"max_recipients" default:"1000" min:"1" max:"100000"`
	// The maximum number of LMTP connections to this node.
	MaxConnections int `toml:"max_connections" default:"100" min:"1" max:"100000"`
	// How much disk space in `server.data_dir` all incoming messages may use together. Further
	// large messages are deferred. A single message may exceed this, up to `max_message`.
	SpoolSize Size `toml:"spool_size" default:"2GiB" min:"1MiB" max:"16TiB"`
	// How long Starling waits for an MTA that has gone silent, and for each LMTP reply of a backend.
	Timeout time.Duration `toml:"timeout" default:"5m" min:"1s" max:"1h"`
	// The addresses that may connect over TCP. List only your MTAs, because an LMTP client can
	// deliver to any mailbox. An empty list admits nobody.
	Trusted []netip.Prefix `toml:"trusted" default:"127.0.0.0/8 ::1/128"`
	// Whether the built-in store delivers mail for `user+detail` to the mailbox named `detail`, if
	// it exists. Otherwise, such mail goes to INBOX.
	DetailToMailbox bool `toml:"detail_to_mailbox" default:"true"`
	// How mail for a full account is refused. With `temporary`, the reply is 452 and the sender
	// tries again; with `permanent`, it is 552 and the mail bounces.
	OverQuota string `toml:"over_quota" default:"temporary" oneof:"temporary permanent"`
}

// SASL has the limits of listeners with the protocol sasl, on which mail servers verify the logins
// of their users (docs/guides/postfix.md).
type SASL struct {
	// The maximum number of connections. Each Postfix process that serves submission needs one.
	MaxConnections int `toml:"max_connections" default:"500" min:"1" max:"1000000"`
	// How many logins one connection may verify at the same time.
	MaxLogins int `toml:"max_logins" default:"100" min:"1" max:"10000"`
	// How long Starling waits for an MTA to read an answer.
	Timeout time.Duration `toml:"timeout" default:"30s" min:"100ms" max:"10m"`
	// The addresses that may connect over TCP. MTAs send passwords here without TLS, so use a
	// private network. An empty list admits nobody.
	Trusted []netip.Prefix `toml:"trusted" default:"127.0.0.0/8 ::1/128"`
}

// Tracker configures how the server follows the changes of open mailboxes.
type Tracker struct {
	// How much memory the sequence numbers and flags of recently opened mailboxes may take.
	Budget Size `toml:"budget" default:"256MiB" min:"1MiB" max:"1TiB"`
	// How long the tracker waits for a missing event before it asks the store.
	GapWait time.Duration `toml:"gap_wait" default:"50ms" min:"1ms" max:"10s"`
	// How many open mailboxes a node compares with the store per second, after the database was
	// restored or the node was away for longer than `store.feed_retention`.
	CompareRate int `toml:"compare_rate" default:"500" min:"1" max:"100000"`
}

// Limits of RFC 2971 §3.3.
const (
	maxIDFields = 30
	maxIDName   = 30
	maxIDValue  = 1024
)

func (d *decoder) checkID(fields []IDField) {
	if len(fields) > maxIDFields {
		d.fault("imap.id", "has more than %d fields (RFC 2971 §3.3)", maxIDFields)
	}
	for i, f := range fields {
		if f.Name == "" || len(f.Name) > maxIDName || len(f.Value) > maxIDValue {
			d.fault(fmt.Sprintf("imap.id[%d]", i), "name must have 1 to %d bytes, value at most %d (RFC 2971 §3.3)", maxIDName, maxIDValue)
		}
	}
}

func (d *decoder) checkHiddenCapabilities(c *Config) {
	const key = "imap.hide_capabilities"
	for _, name := range c.IMAP.HideCapabilities {
		if err := capability.CheckHideable(name); err != nil {
			d.fault(key, "%q %v", name, err)
		}
		if strings.EqualFold(name, "LANGUAGE") && c.Server.Greeting != "" { // see proxy.LeadsBack
			d.fault(key, "%q cannot be hidden if server.greeting is set: the nodes need one of them to detect proxy loops", name)
		}
	}
}
