package config

import (
	"fmt"
	"strings"
	"time"
)

// Kinds of stores.
const (
	StoreSQLite   = "sqlite"
	StorePostgres = "postgres"
	StoreNone     = "none" // no local mail: all users belong to backends
)

// Store configures the storage of the mail.
type Store struct {
	// Where the node keeps mail. `sqlite` is the embedded store for a single node, and `postgres`
	// is a database that several nodes can share. Choose `none` for a proxy whose users are all on
	// backends, unless it needs watches, push notifications or the OAuth bridge.
	Kind string `toml:"kind" default:"sqlite" oneof:"sqlite postgres none"`
	// Messages up to this size are stored in the database, and larger ones in separate files.
	Inline Size `toml:"inline" default:"64KiB" min:"1KiB" max:"1MiB"`
	// Whether messages are compressed, and the recipients of one delivery share the file of a large
	// message. For PostgreSQL, see also `imapd help store-format`.
	Compress bool `toml:"compress" default:"true"`
	// How many connections the embedded store uses for reading.
	Readers int `toml:"readers" default:"4" min:"1" max:"1000"`
	// The page cache of each reading connection of the embedded store. The state of recently used
	// mailboxes may take as much memory as one of these caches.
	ReaderCache Size `toml:"reader_cache" default:"4MiB" min:"64KiB" max:"64GiB"`
	// The page cache of the embedded store's writer.
	WriterCache Size `toml:"writer_cache" default:"16MiB" min:"64KiB" max:"64GiB"`
	// How much disk space the embedded store sets aside and releases when the disk is full, so that
	// users can still delete mail. `"0"` reserves nothing.
	Reserve Size `toml:"reserve" default:"32MiB" min:"0" max:"10GiB"`
	// The largest embedded database that Starling copies before an upgrade converts it, so that you
	// can roll back. With `"0"`, it makes no copy. See docs/guides/store-upgrade.md.
	UpgradeCopy Size `toml:"upgrade_copy" default:"10GiB" min:"0" max:"100TiB"`
	// How long the store keeps its log of events. PostgreSQL keeps them up to a seventh longer,
	// because it drops whole partitions.
	FeedRetention time.Duration `toml:"feed_retention" default:"7d" min:"1h" max:"3650d"`
	// How long the store remembers which messages were expunged, so that QRESYNC clients can catch
	// up without listing the mailbox.
	ExpungeRetention time.Duration `toml:"expunge_retention" default:"90d" min:"1h" max:"3650d"`
	// How long `imapd user restore` can bring back a removed user with all their mail. With `"0s"`,
	// the mail is deleted immediately. Values from `"1m"` to `"59m"` delete nothing, because they
	// could mean months.
	RemovedRetention time.Duration `toml:"removed_retention" default:"7d" min:"0s" max:"3650d" decides:"yes" deletes:"yes"`
	// How long `imapd mail restore` can bring back deleted messages and mailboxes; `"0s"` turns
	// this off. They take disk space meanwhile, but do not count towards the quota. Each user can
	// have as much deleted mail as their quota, or 1 GiB if that is more. When the disk is full,
	// the embedded store erases the oldest. Values from `"1m"` to `"59m"` delete nothing, because
	// they could mean months.
	DeletedRetention time.Duration `toml:"deleted_retention" default:"14d" min:"0s" max:"3650d" decides:"yes" deletes:"yes"`
	// The maximum number of mailboxes in one account.
	MaxMailboxes int `toml:"max_mailboxes" default:"10000" min:"1" max:"10000000"`
	// The maximum number of different keywords in use in one mailbox.
	MaxKeywords int `toml:"max_keywords" default:"200" min:"1" max:"10000"`
	// The maximum number of messages in one COPY or MOVE.
	MaxCopy int `toml:"max_copy" default:"100000" min:"1" max:"10000000"`
	// The maximum length of one keyword, in bytes.
	KeywordLength int `toml:"keyword_length" default:"255" min:"20" max:"10000"`
	// The maximum length of all keywords of one message together, in bytes.
	KeywordSize int `toml:"keyword_size" default:"2000" min:"100" max:"100000"`
	// How much METADATA clients may store in one account, counting the names and values of all its
	// mailboxes. A single value is limited by `imap.max_literal`.
	AnnotationSize Size `toml:"annotation_size" default:"1MiB" min:"16KiB" max:"64MiB"`
	// How deeply MIME parts may be nested. Deeper parts are treated as text.
	MaxDepth int `toml:"max_depth" default:"100" min:"10" max:"1000"`
	// How many MIME parts of one message are parsed. Further parts are treated as text.
	MaxParts int `toml:"max_parts" default:"10000" min:"100" max:"1000000"`
	// These tables spread the accounts over several databases, and replace `store.postgres.dsn`.
	// The first database also records where each account is. To begin sharding, stop all nodes and
	// make the existing database the first shard. You can append further ones at any time. See
	// docs/guides/postgresql.md.
	Shards []Shard `toml:"shards"`

	// These settings apply with `store.kind = "postgres"`, and to all shards. See
	// docs/guides/postgresql.md.
	Postgres Postgres `toml:"postgres"`
	// These settings tune a store that has `store.shards`.
	Sharding Sharding `toml:"sharding"`
	// With PostgreSQL, messages larger than `store.inline` can be kept in S3-compatible storage
	// instead of `store.postgres.blobs`.
	S3 S3 `toml:"s3"`
}

// Postgres configures the store of kind StorePostgres.
type Postgres struct {
	// The database, as a libpq URL or `key=value` pairs, such as
	// `"postgres://imapd:secret@db.example.org/mail"`. Use `env:` or `file:` to keep the password
	// out of the configuration.
	DSN string `toml:"dsn" secret:"yes"`
	// The maximum number of connections from this node to the database. If you use PgBouncer, its
	// `default_pool_size` must allow this many for each node.
	Connections int `toml:"connections" default:"16" min:"1" max:"10000"`
	// How long a transaction may take, including the wait for a connection and for locks. It is
	// also used as `statement_timeout` and `lock_timeout`, unless `dsn` sets them.
	Timeout time.Duration `toml:"timeout" default:"30s" min:"100ms" max:"10m"`
	// How long a node keeps asking the database for the outcome of a COMMIT whose answer was lost.
	ResolveTimeout time.Duration `toml:"resolve_timeout" default:"10s" min:"100ms" max:"10m"`
	// How long the database waits before it ends the transaction of a frozen node, such as a paused
	// virtual machine. Other nodes wait for its locks until then.
	StallTimeout time.Duration `toml:"stall_timeout" default:"3s" min:"500ms" max:"10m"`
	// How long `imapd serve` waits at startup for an unreachable database or object store. It exits
	// immediately on errors that waiting cannot fix, such as a wrong password.
	StartWait time.Duration `toml:"start_wait" default:"5m" min:"0s" max:"1d"`
	// The directory for messages larger than `store.inline`. All nodes of a cluster must share it,
	// for example over NFS. If it is empty, these messages go to `store.s3`, or else to `blobs/` in
	// the data directory, which is enough for a single node.
	Blobs string `toml:"blobs" path:"yes"`
	// How long the file of a large message outlives the message, so that clients can finish reading
	// it.
	BodyGrace time.Duration `toml:"body_grace" default:"10m" min:"1s" max:"30d"`
	// How old a file without a message must be before it is quarantined, to be deleted 30 days
	// later. Such files remain if a node dies while it stores a message.
	OrphanAge time.Duration `toml:"orphan_age" default:"2d" min:"1h" max:"365d"`
}

// A Shard is one of several databases of a store of kind StorePostgres. Its DSN replaces
// Postgres.DSN. The other fields of Postgres apply to all shards.
type Shard struct {
	// The name of the shard, made of lower-case letters, digits and hyphens. It cannot be changed
	// later.
	Name string `toml:"name" required:"yes"`
	// The shard's database, in the format of `store.postgres.dsn`.
	DSN string `toml:"dsn" secret:"yes" required:"yes"`
	// The maximum number of connections to this shard. If you leave it out,
	// `store.postgres.connections` applies.
	Connections int `toml:"connections" min:"1" max:"10000"`
	// Whether new accounts are kept off this shard.
	Closed bool `toml:"closed"`
}

// Sharding configures a store that consists of several Shards.
type Sharding struct {
	// For how many accounts, mailboxes and user names, each, a node caches the shard. An entry
	// takes about 100 bytes.
	Remember int `toml:"remember" default:"100000" min:"100" max:"100000000"`
	// How long a node waits before it asks an unreachable shard for its events again.
	RetryAfter time.Duration `toml:"retry_after" default:"1s" min:"100ms" max:"1m"`
	// How long a node waits for each shard when it reads the events of all shards.
	FeedTimeout time.Duration `toml:"feed_timeout" default:"1s" min:"100ms" max:"1m"`
	// How long writes to an account may be paused at the end of its move to another shard.
	MovePause time.Duration `toml:"move_pause" default:"10s" min:"100ms" max:"10m"`
}

// S3 is the object store for large bodies of a store of kind StorePostgres.
type S3 struct {
	// The S3 server, as `host` or `host:port`. If it is empty, S3 is not used.
	Endpoint string `toml:"endpoint"`
	// The name of an existing bucket. If it keeps old versions of objects, as Backblaze B2 does,
	// deleted mail stays there until you turn that off. See
	// docs/guides/postgresql.md#store-large-messages-in-s3.
	Bucket string `toml:"bucket"`
	// The text with which the name of each object begins, such as `"mail/"`. Do not store anything
	// else under this prefix.
	Prefix string `toml:"prefix" empty:"widens"`
	// The bucket's region. If it is empty, Starling asks the server.
	Region string `toml:"region"`
	// The ID of the access key. If both this and `secret_key` are empty, Starling uses the
	// credentials of the machine's role.
	AccessKey string `toml:"access_key" secret:"yes" empty:"widens"`
	// The secret that belongs to `access_key`. Use `env:` or `file:` to keep it out of the
	// configuration.
	SecretKey string `toml:"secret_key" secret:"yes" empty:"widens"`
	// Whether the bucket's name goes into the path of URLs instead of the host name. Most servers
	// other than Amazon's need this.
	PathStyle bool `toml:"path_style"`
	// Whether Starling connects to the server with HTTPS.
	TLS bool `toml:"tls" default:"true"`
	// A PEM file with the CAs that are trusted to sign the server's certificate. If it is empty,
	// the system's CAs are used.
	CAFile string `toml:"ca_file" path:"yes" empty:"widens"`
	// The size of the parts in which messages are uploaded. Up to eight uploads keep a part in memory, and
	// further ones in a file in `server.data_dir`.
	PartSize Size `toml:"part_size" default:"8MiB" min:"5MiB" max:"1GiB"`
	// The size of the parts in which messages are downloaded. For clients that fetch messages in pieces,
	// up to 32 parts stay in memory for ten seconds.
	ReadSize Size `toml:"read_size" default:"1MiB" min:"4KiB" max:"64MiB"`
	// The maximum number of connections to the server.
	Connections int `toml:"connections" default:"64" min:"1" max:"10000"`
	// How long a request may go without making progress.
	Timeout time.Duration `toml:"timeout" default:"30s" min:"100ms" max:"10m"`
	// How many times a failing request is attempted.
	Retries int `toml:"retries" default:"3" min:"1" max:"20"`
}

func (d *decoder) checkStore(c *Config) {
	if c.Store.Kind == StorePostgres && c.Store.Postgres.DSN == "" && len(c.Store.Shards) == 0 {
		d.fault("store.postgres.dsn", `must not be empty where store.kind is "postgres"`)
	}
	d.checkShards(c)
	d.checkS3(c)
}

func (d *decoder) checkShards(c *Config) {
	list := c.Store.Shards
	if len(list) == 0 {
		return
	}
	if c.Store.Kind != StorePostgres {
		d.fault("store.shards", `needs store.kind = "postgres"`)
	}
	if c.Store.Postgres.DSN != "" {
		d.fault("store.postgres.dsn", "the databases are either this one or store.shards: make it the dsn of the first shard")
	}
	names, dsns, open := make(map[string]bool), make(map[string]bool), false
	for i, sh := range list {
		key := fmt.Sprintf("store.shards[%d]", i)
		d.checkName(key+".name", sh.Name, longName, names)
		switch {
		case sh.DSN == "":
			d.fault(key+".dsn", "must not be empty")
		case dsns[sh.DSN]:
			d.fault(key+".dsn", "is also the dsn of another shard")
		}
		dsns[sh.DSN] = true
		open = open || !sh.Closed
	}
	if !open {
		d.fault("store.shards", "all are closed: there is no room for a new account")
	}
}

func (d *decoder) checkS3(c *Config) {
	o := &c.Store.S3
	if o.Endpoint == "" {
		if o.Bucket != "" || o.AccessKey != "" || o.SecretKey != "" {
			d.fault("store.s3.endpoint", "must not be empty where there is a bucket or a key")
		}
		return
	}
	if c.Store.Kind != StorePostgres {
		d.fault("store.s3.endpoint", `needs store.kind = "postgres": other stores do not use an object store`)
	}
	if c.Store.Postgres.Blobs != "" {
		d.fault("store.postgres.blobs", "must be empty if store.s3 is set: large messages are either in a directory or in an object store")
	}
	if strings.Contains(o.Endpoint, "/") {
		d.fault("store.s3.endpoint", "%q; allowed: a host or host:port; tls says whether it is https", redacted(o.Endpoint))
	}
	d.need("store.s3.bucket", o.Bucket)
	d.together("store.s3", "access_key", o.AccessKey, "secret_key", o.SecretKey)
	if o.CAFile != "" && !o.TLS {
		d.fault("store.s3.ca_file", "is only for connections with TLS")
	}
}
