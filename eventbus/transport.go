package eventbus

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// A Transport carries events published on this node to the buses of other nodes.
type Transport interface {
	// Send sends events to the other nodes. Several publishers may call it at the same time, each
	// in the order of publishing. Send is called after the commit and before the client gets the
	// reply, so it must not wait for the network or for other nodes. If it has no room, it drops
	// events and makes sure that the receivers learn of the loss. It keeps no reference to the
	// slice; the Changes are immutable.
	Send(events []mailbox.Event)
}

// A Selective Transport announces the keys with listeners on this node. The other nodes then send
// this node only the Changes and deliveries of these keys, and all events of other kinds. A Bus has
// at most one Selective Transport.
type Selective interface {
	Transport

	// Watch reports that k has got its first listener (on is true) or lost its last one. Among the
	// scopes without keys, only Cluster is reported, because its listeners need all events. Events
	// for AllAccounts reach every node in any case. The Bus is locked during the call, so
	// that the calls are in the right order. Watch must not wait or call the Bus.
	Watch(k Key, on bool)

	// Announced returns a channel that is closed when all other nodes have acknowledged the calls
	// of Watch so far, or after a timeout. It returns nil if all of them are acknowledged already.
	Announced() <-chan struct{}
}

// A Receiver receives the events that a Transport brings from other nodes. *Bus is a Receiver.
type Receiver interface {
	// Receive delivers events of other nodes. The events of one node are in the order of sending,
	// unless the network repeats or reorders them. Receive keeps no reference to the slice; the
	// Changes are immutable.
	Receive(events []mailbox.Event)

	// Lost reports that events of the given keys may have been lost; without keys, any events.
	Lost(keys ...Key)

	// Compare reports that any event may have been lost and that the store cannot list the missing
	// changes, or has been replaced by another store.
	Compare()
}

// Connect passes all events published from now on to t, until the function disconnect is called. A
// call of disconnect does not wait for a Send in progress. A Selective Transport also learns the
// keys with listeners, now and later.
func (b *Bus) Connect(t Transport) (disconnect func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	link := &t // identifies this connection, as the same Transport may have several
	b.links = append(b.links[:len(b.links):len(b.links)], link)
	if s, ok := t.(Selective); ok {
		for k := range b.keyed {
			if k.chosen() {
				s.Watch(k, true)
			}
		}
	}
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.links = slices.DeleteFunc(slices.Clone(b.links), func(l *Transport) bool { return l == link })
	}
}

// watch tells the Selective Transports whether a key has listeners. The caller holds mu.
func (b *Bus) watch(k Key, on bool) {
	if !k.chosen() {
		return
	}
	for _, t := range b.links {
		if s, ok := (*t).(Selective); ok {
			s.Watch(k, on)
		}
	}
}

// Announced returns a channel that is closed when all other nodes send the events of r's keys, or
// after a timeout. It returns nil if they already send them. Until the channel closes, other nodes
// may commit Changes without sending them to this node. So a listener must load its state again
// afterwards. It must call Announced before it loads its state for the first time, because nil says
// nothing about the time before the call.
func (r *Registration) Announced() <-chan struct{} {
	for _, t := range r.bus.transports() {
		if s, ok := (*t).(Selective); ok {
			return s.Announced()
		}
	}
	return nil
}

// transports returns the connected Transports.
func (b *Bus) transports() []*Transport {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.links
}

// Receive implements Receiver. It delivers the events to all listeners except the local ones. On a
// closed bus it does nothing.
func (b *Bus) Receive(events []mailbox.Event) {
	if !b.work.enter() {
		return
	}
	defer b.work.leave()
	b.stats.received.Add(uint64(len(events)))
	b.deliver(without(events, isNoOp))
}

// Deliver passes events to the listeners on their keys, on this node only.
func (b *Bus) Deliver(events []mailbox.Event) {
	if !b.work.enter() {
		return
	}
	defer b.work.leave()
	events = without(events, isNoOp)
	for i := range events {
		b.deliverKeyed(events[i : i+1])
	}
}

// Lost implements Receiver. It notifies the listeners on the keys, and all listeners of the scopes
// Cluster and AllAccounts. Without keys, it notifies all listeners except the local ones. It drops
// the queued events of these listeners. An async listener is notified by its own goroutine.
func (b *Bus) Lost(keys ...Key) { b.lost(keys, false) }

// Compare implements Receiver. It calls Compare of all listeners except the local ones, or Lost if
// a listener has no Compare. It drops the queued events of these listeners.
func (b *Bus) Compare() { b.lost(nil, true) }

func (b *Bus) lost(keys []Key, all bool) {
	if !b.work.enter() {
		return
	}
	defer b.work.leave()
	for _, t := range b.affected(keys) {
		switch {
		case t.refs.Load() == 0: // closed meanwhile
		case b.sync(t.l):
			b.tellLost(t.l, all)
		default:
			b.enqueueLost(t, all)
		}
	}
}

// affected returns one subscription for each listener that must be notified if events of the keys
// are lost. Without keys, any event may be lost.
func (b *Bus) affected(keys []Key) []*subscription {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if len(keys) == 0 {
		// Listeners ask the store in the order in which they are notified. A fixed order makes
		// simulations repeatable.
		keys = slices.SortedFunc(maps.Keys(b.keyed), func(a, b Key) int {
			return cmp.Or(cmp.Compare(a.scope, b.scope), bytes.Compare(a.id[:], b.id[:]))
		})
	} else {
		keys = append(slices.Clone(keys), scopeKey(Cluster), scopeKey(AllAccounts))
	}
	seen := make(map[*Listener]bool)
	var list []*subscription
	for _, k := range keys {
		if k == scopeKey(Local) {
			continue
		}
		for _, t := range b.keyed[k] {
			if !seen[t.l] {
				seen[t.l] = true
				list = append(list, t)
			}
		}
	}
	return list
}
