package sqlite

import (
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// Options configure a store. Only Dir is required; other zero fields get their defaults.
type Options struct {
	// Dir is the data directory. Open creates it if needed, and locks it.
	Dir string
	// Publish receives the events of every commit. If it is nil, the events are dropped.
	Publish mailstore.Publish
	Log     zerolog.Logger // nothing is logged if unset

	// DefaultQuota returns the limits of accounts that have no limits of their own. Each
	// transaction may call it. If it is nil, such accounts have no limits.
	DefaultQuota func() mailbox.QuotaLimits
	// QuotaPolicy returns the quota settings other than the limits. Each transaction may call it.
	// If it is nil, all these settings are zero.
	QuotaPolicy func() mailbox.QuotaPolicy

	Inline      int            // largest body kept in the database, in bytes; default 64 KiB, at most 1 MiB
	Uncompress  bool           // do not compress bodies
	Message     message.Limits // of the parser
	Reserve     int64          // bytes reserved for deleting mail on a full disk; default 32 MiB, negative: none
	Readers     int            // connections for reading; default 4
	ReaderCache int            // KiB of page cache of each; default 4,096
	WriterCache int            // KiB of page cache of the writer; default 16,384

	// CheckpointSize is the size of the log at which a checkpoint begins, in bytes; default 16 MiB. Open
	// allocates a little more for the log.
	CheckpointSize int64

	// DefaultMailboxes are those of a new account. A mailbox that is created with such a name later
	// also gets the special use, unless another mailbox has it.
	DefaultMailboxes []mailstore.NewMailbox

	MaxMailboxes int // mailboxes of an account, and subscriptions; default 10,000
	MaxKeywords  int // keywords of a mailbox; default 200
	// KeywordLength and KeywordSize limit the bytes of one keyword, and of all keywords of a
	// message; default 255 and 2,000.
	KeywordLength, KeywordSize int
	// AnnotationSize limits the size of all annotations of an account, in bytes; default 1 MiB.
	AnnotationSize int

	MaxCopy int // messages in one Copy or Move; default 100,000

	FeedRetention time.Duration // age limit of events in the feed; default 7 days
	FeedSize      int64         // size limit of all events in the feed, in bytes; default 256 MiB
	// EraseFeed is for events with the text of mail. Maintenance removes them as soon as all durable
	// groups have handled them, also from the write-ahead log.
	EraseFeed bool
	// GroupRetention is the age limit of events that a durable group has not handled; default 30
	// days. For such events the feed may be four times as large as FeedSize. If the feed exceeds
	// one of these limits, it drops the oldest events, and the group must be rebuilt.
	GroupRetention   time.Duration
	ExpungeRetention time.Duration // age limit of the expunge log; default 90 days
	// RemovedRetention is how long the accounts of removed users are kept; 0: they are deleted at
	// once.
	RemovedRetention time.Duration
	// DeletedRetention is how long deleted messages are kept (see mailstore.DeletedMail); 0: they are
	// deleted for good at once. An account keeps at most as many bytes as its storage limit allows.
	// On a full disk, the oldest kept messages are deleted.
	DeletedRetention time.Duration
	MaintainEvery    time.Duration // default 1 minute
	// NoMaintenance leaves everything that is due for deletion, also blobs.
	NoMaintenance bool

	// NoUpgrade makes Open refuse a store of an earlier version, which it would otherwise convert.
	// The error is of kind Cannot. Earlier versions cannot open a converted store.
	NoUpgrade bool
	// UpgradeCopy is the largest database in bytes that Open copies before it converts the store,
	// so that the earlier version can still be used; 0: no copy. See docs/guides/store-upgrade.md.
	UpgradeCopy int64

	// Files is the file system for blobs; nil: the directory blobs in Dir. Tests use it to inject
	// faults.
	Files fs.Files
	// VFS names SQLite's interface to the operating system; "": the default one.
	VFS string
	// Observe, if set, lets a test measure the work of statements; see sqlite3.Conn.Observe.
	Observe func(sql string, steps int)

	largeCopy  int // a COPY or MOVE of this many messages or more is a largeCopy; default 500, fewer in tests
	bundleSize int // messages in a new bundle; default 128, fewer in tests
}

func (o Options) withDefaults() Options {
	const kibibyte = 1 << 10 // the unit of the caches
	set(&o.Inline, defaults.StoreInline)
	o.Inline = min(o.Inline, incoming.MaxInline)
	if o.Reserve == 0 {
		o.Reserve = defaults.StoreReserve
	}
	set(&o.Readers, defaults.StoreReaders)
	set(&o.ReaderCache, defaults.StoreReaderCache/kibibyte)
	set(&o.WriterCache, defaults.StoreWriterCache/kibibyte)
	set(&o.MaxMailboxes, defaults.StoreMaxMailboxes)
	set(&o.MaxCopy, defaults.StoreMaxCopy)
	set(&o.largeCopy, 500)
	set(&o.bundleSize, 128)
	set(&o.FeedSize, 256<<20)
	set(&o.FeedRetention, defaults.StoreFeedRetention)
	set(&o.GroupRetention, defaults.EventsBacklog)
	set(&o.ExpungeRetention, defaults.StoreExpungeRetention)
	set(&o.MaintainEvery, time.Minute)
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

// keywords returns the limits of keywords.
func (o *Options) keywords() semantics.Keywords {
	return semantics.Keywords{Number: o.MaxKeywords, Length: o.KeywordLength, Size: o.KeywordSize}.WithDefaults()
}

func set[T int | int64 | time.Duration](v *T, def T) {
	if *v <= 0 {
		*v = def
	}
}
