package eventbus

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/mailbox"
)

// Delivery selects the goroutine that calls a listener: the publisher's, or one of the bus.
type Delivery uint8

// The ways of delivery.
const (
	// Mixed: each listener of the bus chooses its own Delivery. A listener that chooses Mixed gets
	// Async.
	Mixed Delivery = iota
	// Sync: the publisher calls Handle and waits for it. Calls by several publishers may overlap.
	Sync
	// Async: a goroutine of the bus calls Handle with all queued events, one call at a time. The
	// goroutine ends when the queue is empty.
	Async
	// Inline is Sync, even on an Async bus. It is for a listener that only moves events to a queue of
	// its own or marks copies as outdated, so Stats.Delivered does not count them. It is no value for
	// Options.Delivery.
	Inline
)

// DefaultQueueLimit is the number of events queued for one async listener by default.
const DefaultQueueLimit = defaults.EventBusQueueLimit

// Options of a Bus.
type Options struct {
	Delivery   Delivery // for all listeners, unless Mixed
	QueueLimit int      // events queued for one async listener before it loses them; 0: DefaultQueueLimit
	Log        zerolog.Logger
}

// A Bus serves the listeners of one node. Its methods may be called from any goroutine, including
// handlers.
type Bus struct {
	delivery Delivery
	limit    int
	log      zerolog.Logger
	stats    counters

	mu sync.RWMutex
	// A slice in this map is never modified, only replaced. So publishers need no lock while they
	// call the listeners in it.
	keyed map[Key][]*subscription
	links []*Transport // this slice is never modified either, only replaced

	work gate
}

// New returns a bus without listeners.
func New(o Options) *Bus {
	o.QueueLimit = cmp.Or(o.QueueLimit, DefaultQueueLimit)
	return &Bus{delivery: o.Delivery, limit: o.QueueLimit, log: o.Log, keyed: make(map[Key][]*subscription)}
}

// Publish delivers events that this node's store has committed. It passes them to the Transports,
// which do not wait, and to this node's listeners. Publish can be used as a mailstore.Publish. It
// keeps no reference to the slice, but listeners share the Changes, which are immutable. On a
// closed bus it does nothing.
func (b *Bus) Publish(events []mailbox.Event) {
	if !b.work.enter() {
		return
	}
	defer b.work.leave()
	b.stats.published.Add(uint64(len(events)))
	events = without(events, isNoOp)
	if len(events) == 0 {
		return
	}
	for _, t := range b.transports() {
		(*t).Send(events)
	}
	b.deliver(events)
	b.deliverTo(b.entries(scopeKey(Local)), events)
}

// deliver delivers events to the listeners of all scopes except Local. events must not contain a
// Change without effect.
func (b *Bus) deliver(events []mailbox.Event) {
	for i := range events {
		b.deliverKeyed(events[i : i+1])
	}
	b.deliverTo(b.entries(scopeKey(Cluster)), events)
	if all := b.entries(scopeKey(AllAccounts)); len(all) > 0 {
		b.deliverTo(all, without(events, func(e mailbox.Event) bool { return e.ConcernsMessages() }))
	}
}

// deliverKeyed delivers one event, the only element of the slice, to the listeners on its keys. A
// listener on several of these keys gets the event once.
func (b *Bus) deliverKeyed(event []mailbox.Event) {
	e := &event[0]
	if !e.Mailbox.IsZero() {
		b.deliverTo(b.entries(MailboxKey(e.Mailbox)), event)
	}
	owner := b.entries(AccountKey(e.Account))
	b.deliverTo(owner, event)
	if e.User.IsZero() || e.User == e.Account {
		return
	}
	for _, t := range b.entries(AccountKey(e.User)) {
		if !listens(owner, t.l) {
			b.deliverTo([]*subscription{t}, event)
		}
	}
}

// deliverTo delivers events to each of the entries.
func (b *Bus) deliverTo(entries []*subscription, events []mailbox.Event) {
	if len(events) == 0 {
		return
	}
	for _, t := range entries {
		switch {
		case t.refs.Load() == 0: // closed meanwhile
		case b.sync(t.l):
			b.call(t.l, events)
		default:
			b.enqueue(t, events)
		}
	}
}

// sync reports whether the publisher itself calls l. Mixed is zero.
func (b *Bus) sync(l *Listener) bool {
	return l.Delivery == Inline || cmp.Or(b.delivery, l.Delivery) == Sync
}

// entries returns the listeners on a key.
func (b *Bus) entries(k Key) []*subscription {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.keyed[k]
}

// without returns the events for which the function drop returns false. It copies the slice only if
// it drops any event.
func without(events []mailbox.Event, drop func(mailbox.Event) bool) []mailbox.Event {
	if !slices.ContainsFunc(events, drop) {
		return events
	}
	return slices.DeleteFunc(slices.Clone(events), drop)
}

// isNoOp reports whether e is a Change without effect.
func isNoOp(e mailbox.Event) bool {
	return e.Kind == mailbox.EventChanged && (e.Change == nil || e.Change.ModSeq <= e.Change.Prev)
}

// Close stops accepting events and waits until the queued events are handled. If ctx ends first,
// Close returns the cause of ctx. Handlers must not call Close.
func (b *Bus) Close(ctx context.Context) error {
	handled := b.work.shut()
	select {
	case <-handled:
	case <-ctx.Done():
	}
	select {
	case <-handled: // even if ctx had ended before the call
		return nil
	default:
		return context.Cause(ctx)
	}
}
