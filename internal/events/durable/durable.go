package durable

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Group is a listener that misses no event. All nodes with a group of this name share the work:
// one node at a time handles the events of each source.
type Group struct {
	// Name identifies the group in the store, see CheckName.
	Name string

	// Batch is the largest number of events in a Delivery; 0: Options.Batch. With a Batch of 1, no
	// event is repeated because another event failed. This suits listeners whose calls take long,
	// or have effects that people would notice twice.
	Batch int

	// Handle handles the events of a Delivery. An error or a panic means that no event of the
	// Delivery was handled. All its events are then delivered again later, one by one; other
	// mailboxes do not wait. An event that failed Options.Attempts times becomes a dead letter.
	// Some errors have a special meaning:
	//
	//   - kind mailbox.Unavailable: the listener's own system is down. Such failures do not count
	//     as attempts, so the events are tried again until the system is back.
	//   - a method RetryAfter() time.Duration: the pause before the next attempt, at most an hour.
	//   - ErrPause: the group is paused until an operator resumes it. Such a failure does not count
	//     as an attempt either, so the events wait.
	//
	// Handle is called for several mailboxes at the same time, but only once at a time for each
	// mailbox. When ctx ends, this node may have lost the group to another node. Handle must then
	// return soon, and its result is ignored.
	Handle func(ctx context.Context, d Delivery) error

	// Rebuild brings the listener up to date from the store. It is called for a new group, after
	// the group has missed events, and when an operator asks for it. Changes made during the
	// rebuild are delivered after it. After an error, Rebuild is called again. source is the Name
	// of the mailstore.GroupSource whose accounts must be read.
	//
	// If Rebuild is nil, a new group begins with the first event after its creation. A group that
	// has missed events continues with the events that are still in the feed.
	Rebuild func(ctx context.Context, source string) error

	// Lead, if set, runs on one node at a time: the holder of the lease, until ctx ends. If it returns
	// earlier, the other nodes get a chance to take the lease. Such a group has only the first source.
	Lead func(ctx context.Context)
}

// ErrPause is returned by Handle to pause the group. An operator can resume it.
var ErrPause = errors.New("the listener pauses its group")

// A Delivery has one or more events in their order. All of them concern the same mailbox, or they
// concern the same account and no mailbox. Event.Mailbox is equal in all of them.
//
// Events can be delivered more than once: after an error, and after a node failed or lost the
// group. A listener recognises a repeated Change by its ModSeq: within a Line, the ModSeqs of a
// mailbox ascend, except in repeated events and redelivered dead letters. Other events have no
// ModSeq. Handling them twice must do no harm, so a listener may ask the store for the current
// state.
type Delivery struct {
	Events []mailbox.Event // immutable; the slice is valid until Handle returns
	Source string          // Name of the mailstore.GroupSource
	// Fence is the number of the lease under which this node handles the group's events of Source.
	// Each new holder of the lease gets a higher number. A system that remembers the highest Fence
	// can refuse requests of a node that has lost the group and has not noticed this yet.
	Fence int64
	// Attempt is 1 for the first delivery of an event, and higher after errors on this node.
	Attempt int
	// Redelivered means that an operator asked to handle a dead letter again. Later events of the
	// mailbox may have been handled already.
	Redelivered bool
}

// Defaults for Options.
const (
	DefaultLease     = defaults.EventsLease
	DefaultWorkers   = defaults.EventsWorkers
	DefaultBatch     = 100
	DefaultQueue     = 4096
	DefaultAttempts  = defaults.EventsAttempts
	DefaultRetryBase = defaults.EventsRetryBase
	DefaultRetryMax  = defaults.EventsRetryMax
	DefaultRecord    = time.Second
)

// Options of a Runner. Zero numbers and times get their defaults.
type Options struct {
	// Sources are the parts of the store that have groups, see mailstore.GroupSources.
	Sources []mailstore.GroupSource
	// Node names this process in leases: the node and its instance. All processes that use the
	// store at the same time must have different names. If only one process at a time can use the
	// store, its name may always be the same. After a crash, the new process then gets the leases
	// of the old one immediately.
	Node string
	// Bus reports new events immediately. If Bus is nil, the feed is read three times in the
	// duration of a lease.
	Bus *eventbus.Bus

	// Lease is the duration of a lease. The holder renews its lease when a third of this time has
	// passed. If a node crashes, another node takes over its groups when their leases have ended.
	Lease time.Duration
	// Workers is the largest number of simultaneous calls of Handle, for each group and source.
	Workers int
	// Batch is the largest number of events in a Delivery.
	Batch int
	// Queue is the largest number of events that were read but not handled yet, for each group and
	// source. Dead letters count too until the store has recorded them.
	Queue int
	// Attempts is the number of failures after which an event becomes a dead letter.
	Attempts int
	// RetryBase is the pause after the first failure. The pause doubles with each further failure,
	// up to RetryMax, and varies randomly by a quarter.
	RetryBase, RetryMax time.Duration
	// Record is the shortest time between two writes of a group's progress. After a crash, the
	// events handled since the last write are delivered again.
	Record time.Duration

	Log zerolog.Logger
}

func (o Options) withDefaults() Options {
	set(&o.Lease, DefaultLease)
	set(&o.Workers, DefaultWorkers)
	set(&o.Batch, DefaultBatch)
	set(&o.Queue, DefaultQueue)
	set(&o.Attempts, DefaultAttempts)
	set(&o.RetryBase, DefaultRetryBase)
	set(&o.RetryMax, DefaultRetryMax)
	set(&o.Record, DefaultRecord)
	return o
}

func set[T int | time.Duration](v *T, def T) {
	if *v <= 0 {
		*v = def
	}
}

var nameForm = lazy.Regexp(`^[a-z0-9][a-z0-9.:_-]{0,63}$`)

// CheckName checks the name of a group: at most 64 characters, which are lower-case letters,
// digits, or one of ".:_-". The first character is a letter or a digit.
func CheckName(name string) error {
	if !nameForm().MatchString(name) {
		return fmt.Errorf("group %q: want at most 64 characters: lower-case letters, digits and \".:_-\"; "+
			"the first one must be a letter or a digit", name)
	}
	return nil
}
