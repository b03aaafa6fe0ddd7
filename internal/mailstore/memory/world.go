// Package memory is a store that keeps mail in memory, for tests and for simulations of a cluster.
// A World corresponds to the database that the nodes of a cluster share. Each node opens its own
// Store on the World. This Store publishes the commits of its node.
//
// The package starts no goroutine, does no I/O and waits only on channels, so it works in the
// bubbles of testing/synctest. Its results depend only on Options.Seed and the order of the calls:
// IDs are drawn from the seed, and the random order of Go's maps never affects results or events.
// Everything is lost when the process ends, and the use of memory is unlimited.
package memory

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// inline is the size in bytes up to which drafts stay in the receiver's memory. The type blobs
// stores larger drafts. The value is small because each World allocates new buffers.
const inline = 8 << 10

// Options configure a World. Zero fields get their defaults.
type Options struct {
	// Seed determines the IDs of mailboxes and accounts, UIDVALIDITY, Line and the name of the
	// feed. Worlds with equal seeds accept each other's cursors.
	Seed uint64
	// DefaultQuota returns the limits for accounts that have no limits of their own. It must not
	// use the store. Nil: no limits.
	DefaultQuota func() mailbox.QuotaLimits
	QuotaPolicy  func() mailbox.QuotaPolicy // nil: the zero QuotaPolicy applies

	// DefaultMailboxes are those of a new account. A mailbox that is created with such a name later
	// also gets the special use, unless another mailbox has it.
	DefaultMailboxes []mailstore.NewMailbox

	MaxMailboxes int // mailboxes of an account, and subscriptions; default 10,000
	MaxKeywords  int // keywords of a mailbox; default 200
	// KeywordLength and KeywordSize limit the bytes of one keyword, and of all keywords of a
	// message; default 255 and 2,000.
	KeywordLength, KeywordSize int
	MaxCopy                    int // messages in one Copy or Move; default 100,000
	AnnotationSize             int // bytes of all annotations of an account; default 1 MiB

	FeedRetention    time.Duration // age limit of events that Store.Maintain keeps; default 7 days
	GroupRetention   time.Duration // age limit of events that a durable group has not handled; default 30 days
	ExpungeRetention time.Duration // age limit of the expunge log; default 90 days
	RemovedRetention time.Duration // how long the accounts of removed users are kept; 0: they are deleted immediately
}

func (o Options) withDefaults() Options {
	set(&o.MaxMailboxes, defaults.StoreMaxMailboxes)
	set(&o.MaxCopy, defaults.StoreMaxCopy)
	set(&o.FeedRetention, defaults.StoreFeedRetention)
	set(&o.GroupRetention, defaults.EventsBacklog)
	o.GroupRetention = max(o.GroupRetention, o.FeedRetention)
	set(&o.ExpungeRetention, defaults.StoreExpungeRetention)
	if o.DefaultQuota == nil {
		o.DefaultQuota = func() mailbox.QuotaLimits { return mailbox.Unlimited }
	}
	return o
}

// keywords returns the limits of keywords.
func (o *Options) keywords() semantics.Keywords {
	return semantics.Keywords{Number: o.MaxKeywords, Length: o.KeywordLength, Size: o.KeywordSize}.WithDefaults()
}

func set[T int | time.Duration](v *T, def T) {
	if *v <= 0 {
		*v = def
	}
}

// A World has the mail that several Stores share.
type World struct {
	o        Options
	blobs    *blobs
	receiver *incoming.Receiver
	system   [16]byte // identifies the feed
	line     uint64

	mu       sync.Mutex
	rand     *rand.Rand
	names    map[string]*account // by login name and alias
	accounts map[mailbox.AccountID]*account
	removed  []*removed // in the order of their removal
	boxes    map[mailbox.ID]*box
	feed     []feedEvent
	floor    uint64 // number of events trimmed from the feed
	shared   map[string]*sharedQuota
	acls     acls
	entries  map[entryID][]byte
	groups   []*group // sorted by name
	dead     []*dead  // ascending by ID
	lastDead int64
	fence    int64 // of the last lease

	indexes   map[mailbox.ID]*index // search indexes, possibly also of deleted mailboxes
	lastBlock int64
}

// New returns a World without users.
func New(o Options) *World {
	w := &World{
		o:        o.withDefaults(),
		blobs:    &blobs{m: make(map[blob.ID]kept)},
		rand:     rand.New(rand.NewPCG(o.Seed, 0)),
		names:    make(map[string]*account),
		accounts: make(map[mailbox.AccountID]*account),
		boxes:    make(map[mailbox.ID]*box),
		entries:  make(map[entryID][]byte),
	}
	w.receiver = incoming.NewReceiver(inline, message.Limits{}, w.blobs, new(incoming.Codec))
	w.system = w.newID()
	w.line = w.rand.Uint64()>>1 | 1
	return w
}

// newID returns a random ID.
func (w *World) newID() (id [16]byte) {
	for i := 0; i < len(id); i += 8 {
		n := w.rand.Uint64()
		for k := range 8 {
			id[i+k] = byte(n >> (8 * k))
		}
	}
	return id
}

// A Node configures the Store of one node.
type Node struct {
	// Publish receives the events of each commit of this node, in order, one call at a time. It
	// must not wait for a write of this node. Nil: the events are dropped.
	Publish mailstore.Publish
	// Hook can delay this node's calls or make them fail. Nil: no effect.
	Hook Hook
}

// Open returns a node's Store.
func (w *World) Open(n Node) *Store {
	if n.Publish == nil {
		n.Publish = func([]mailbox.Event) {}
	}
	if n.Hook == nil {
		n.Hook = func(context.Context, Step, string) error { return nil }
	}
	published := make(chan struct{})
	close(published)
	return &Store{w: w, node: n, published: published}
}

// A Step is a moment in a call of a Store.
type Step uint8

// The steps.
const (
	// Before: the call has done nothing yet. An error of the hook becomes the result of the call.
	// To simulate an unreachable database, return an error of kind Unavailable.
	Before Step = iota
	// After: a read has its result, or a write has committed, but no event is published and the
	// caller has no reply yet. For a read, an error of the hook becomes the result. For a write, an
	// error of the hook drops the events, and the call fails with kind Unknown, as if the node had
	// crashed or lost the database at that moment.
	After
)

// A Hook runs at each Step of each call of a Store, while no lock is held. op is the name of the
// method, such as "Append". A Hook may wait, to simulate a slow database or node. Meanwhile other
// nodes continue, but this node publishes later commits only after the waiting write. The call
// waits for its Hook, even after ctx has ended. So a Hook that waits should return when ctx ends. A
// Hook must not use the Store that calls it.
type Hook func(ctx context.Context, step Step, op string) error
