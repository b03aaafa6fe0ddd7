package postgres

import (
	"context"
	"io/fs"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/mailbox"
)

// DefaultInline is the default of Options.Inline.
const DefaultInline = defaults.StoreInline

// Options configure a Store. URL and Blobs are required. Zero values mean the defaults.
type Options struct {
	// URL is the database in the form of libpq: a URL or key=value pairs. Of several hosts, the
	// store uses the one that accepts writes and has the newest timeline.
	URL string
	// Login, if not nil, replaces the user, the password and the CAs of URL, so that they can change.
	Login *Login
	// Blobs stores the bodies larger than Inline. All nodes must share it, and no other database
	// may use it.
	Blobs blob.Store
	// Shard is the name of this database if several databases make up one mail store (see package
	// sharded). It is empty if there is only this one.
	Shard string
	// Directory is the store that has the directory of accounts. Nil: this store has it.
	Directory *Store
	// Publish receives the events of every commit of this node. Nil: events are dropped.
	Publish mailstore.Publish
	Log     zerolog.Logger // nothing is logged if unset

	// DefaultQuota returns the limits for accounts that have no limits of their own. It is called
	// in each transaction. Nil: no limits.
	DefaultQuota func() mailbox.QuotaLimits
	// RaiseShare gets a larger share of a shared quota for this database, if there are several
	// databases. Its error is of kind OverQuota if a limit would be exceeded. Nil: there is only
	// this database.
	RaiseShare func(ctx context.Context, n *NeedsShare) error
	// QuotaPolicy returns the settings of quotas other than limits. It is called in each
	// transaction. Nil: the zero mailbox.QuotaPolicy applies.
	QuotaPolicy func() mailbox.QuotaPolicy

	Inline      int            // bodies up to this size in bytes are in the database; default DefaultInline, at most 1 MiB
	Uncompress  bool           // store bodies without compression
	Message     message.Limits // of the parser
	Connections int            // maximum number of connections to the database; default 16

	// DefaultMailboxes are those of a new account. A mailbox that is created with such a name later
	// also gets the special use, unless another mailbox has it.
	DefaultMailboxes []mailstore.NewMailbox

	MaxMailboxes int // largest number of mailboxes in an account, and also of subscriptions; default 10,000
	MaxKeywords  int // keywords of a mailbox; default 200
	// KeywordLength limits the bytes of one keyword, and KeywordSize those of all keywords of a
	// message; default 255 and 2,000.
	KeywordLength, KeywordSize int
	// AnnotationSize limits the size of all annotations of an account, in bytes; default 1 MiB.
	AnnotationSize int
	MaxCopy        int // messages in one Copy or Move; default 100,000

	// TraceFile is the path of a file that records the last state of the database that this node
	// has seen. So the node detects a backup that was restored while no node ran. Each node needs a
	// separate file. Empty: the node remembers this state only while it runs.
	TraceFile string

	// Timeout limits one transaction, and one read whose context has no deadline, including the
	// wait for a connection and for locks; default 30 s. A larger value only delays the error if
	// the database hangs.
	Timeout time.Duration
	// StallTimeout limits how long a node that hangs in a transaction, such as a paused virtual
	// machine, can block others by its locks. The database then ends the transaction, and the node
	// repeats it; default 3 s.
	StallTimeout time.Duration
	// ResolveTimeout limits how long the store asks for the outcome of a transaction whose COMMIT
	// was not answered. After that the outcome is Unknown; default 10 s.
	ResolveTimeout time.Duration

	FeedRetention    time.Duration // how long the feed reaches back; default 7 days
	GroupRetention   time.Duration // how long at most the feed keeps events that a durable group has not handled; default 30 days
	ExpungeRetention time.Duration // how long the expunge log reaches back; default 90 days
	RemovedRetention time.Duration // how long the accounts of removed users are kept; 0: they are deleted immediately
	DeletedRetention time.Duration // how long deleted messages are kept (see mailstore.DeletedMail); 0: they are deleted for good immediately
	BodyGrace        time.Duration // how long a blob is kept after its last message has gone; default 10 minutes
	OrphanAge        time.Duration // age at which blobs that never had a message are deleted; default 48 hours
	MaintainEvery    time.Duration // default 1 minute
	// NoMaintenance leaves everything that is due for deletion, also blobs.
	NoMaintenance bool

	// NoUpgrade makes Open refuse a database with the schema of an earlier version, which it would
	// otherwise update. The error is of kind Cannot.
	NoUpgrade bool

	migrations  fs.FS         // set by tests; nil: the migrations of this version
	turnWait    time.Duration // set by tests; how long a request waits for a batch's turn
	confirmWait time.Duration // set by tests; see the constant
}

func (o Options) withDefaults() Options {
	set(&o.Inline, DefaultInline)
	o.Inline = min(o.Inline, incoming.MaxInline)
	set(&o.Connections, defaults.StorePostgresConnections)
	set(&o.MaxMailboxes, defaults.StoreMaxMailboxes)
	set(&o.MaxCopy, defaults.StoreMaxCopy)
	set(&o.Timeout, defaults.StorePostgresTimeout)
	set(&o.StallTimeout, defaults.StorePostgresStallTimeout)
	set(&o.ResolveTimeout, defaults.StorePostgresResolveTimeout)
	set(&o.FeedRetention, defaults.StoreFeedRetention)
	set(&o.GroupRetention, defaults.EventsBacklog)
	set(&o.ExpungeRetention, defaults.StoreExpungeRetention)
	set(&o.BodyGrace, defaults.StorePostgresBodyGrace)
	set(&o.OrphanAge, defaults.StorePostgresOrphanAge)
	set(&o.MaintainEvery, time.Minute)
	set(&o.turnWait, batchWait)
	set(&o.confirmWait, confirmWait)
	if o.Publish == nil {
		o.Publish = func([]mailbox.Event) {}
	}
	if o.DefaultQuota == nil {
		o.DefaultQuota = func() mailbox.QuotaLimits { return mailbox.Unlimited }
	}
	if o.QuotaPolicy == nil {
		o.QuotaPolicy = func() mailbox.QuotaPolicy { return mailbox.QuotaPolicy{} }
	}
	return o
}

func set[T int | time.Duration](v *T, def T) {
	if *v <= 0 {
		*v = def
	}
}
