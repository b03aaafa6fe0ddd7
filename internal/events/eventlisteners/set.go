// Package eventlisteners runs the listeners that a program registers with package server
// (docs/internals/design/events.md#embedded-listeners).
//
// Unlike Starling's own listeners, they may hang, and have no store from which to reload. So no
// goroutine of the node calls them, and a loss elsewhere does not empty their queues.
package eventlisteners

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/mailbox"
)

// Options of a Set.
type Options struct {
	Bus        *eventbus.Bus
	Delivery   eventbus.Delivery // for all listeners, unless Mixed
	QueueLimit int               // events that may wait for one asynchronous listener
	Log        zerolog.Logger
}

// minSyncQueue is the least number of events that may wait for a synchronous listener, which does not
// expect to lose any.
const minSyncQueue = 10_000

// A Set has the listeners of one node. Any goroutine may use it.
type Set struct {
	o        Options
	released chan struct{} // closed when writes no longer wait for listeners
	release  func()        // closes released

	mu        sync.Mutex // also for the state of all listeners; never held during their calls
	listeners []*listener
	written   map[eventKey][]*write // by their events
	stats     eventbus.Stats
	running   int         // goroutines that call listeners
	changed   sync.Cond   // of running and overdue
	deadline  *time.Timer // nil before BeginStop
	overdue   bool        // the deadline has passed
	closed    bool
}

// A write is a running call of PublishWrite.
type write struct {
	calls []func() // of synchronous listeners; writes with equal events share them, and each runs once
}

// An eventKey recognizes an event that the bus passes on.
type eventKey struct {
	kind    mailbox.EventKind
	account mailbox.AccountID
	change  *mailbox.Change
}

func keyOf(e mailbox.Event) eventKey { return eventKey{e.Kind, e.Account, e.Change} }

// New returns a set without listeners.
func New(o Options) *Set {
	s := &Set{o: o, released: make(chan struct{}), written: make(map[eventKey][]*write)}
	s.release = sync.OnceFunc(func() { close(s.released) })
	s.changed.L = &s.mu
	return s
}

// A Filter selects the events for a listener.
type Filter struct {
	Scope eventbus.Scope // replaces that of the listener
	Key   eventbus.Key   // if the scope needs one
	Skip  func(mailbox.Event) bool
}

// Listen registers a program's listener on the bus.
func (s *Set) Listen(program *eventbus.Listener, f Filter) *eventbus.Registration {
	delivery := cmp.Or(s.o.Delivery, program.Delivery)
	l := &listener{
		set:     s,
		program: program,
		skip:    f.Skip,
		isSync:  delivery == eventbus.Sync || delivery == eventbus.Inline,
		isLocal: f.Scope == eventbus.Local,
		limit:   s.o.QueueLimit,
	}
	if l.isSync {
		l.limit = max(l.limit, minSyncQueue)
	}
	onBus := &eventbus.Listener{
		Name:     program.Name,
		Scope:    f.Scope,
		Delivery: eventbus.Inline,
		Handle:   l.accept,
		Lost:     func() { l.acceptLoss(someLost) },
		Compare:  func() { l.acceptLoss(anyLost) },
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	l.registration = s.o.Bus.Listen(onBus, f.Key)
	s.listeners = append(s.listeners, l)
	return l.registration
}

// ReportLoss tells the listeners of the set that events of other nodes may be missing. The other
// listeners on the bus are not told.
func (s *Set) ReportLoss() {
	s.mu.Lock()
	listeners := slices.Clone(s.listeners)
	s.mu.Unlock()
	for _, l := range listeners {
		if !l.isLocal {
			l.acceptLoss(someLost)
		}
	}
}

// PublishWrite publishes the events of a write to this node's store, and waits for their synchronous
// listeners. No other publisher waits for a listener of the set.
func (s *Set) PublishWrite(events []mailbox.Event) {
	w := s.beginWrite(events)
	s.o.Bus.Publish(events)
	s.endWrite(w, events)
	for _, call := range w.calls { // only now, so that one that hangs keeps the events from no queue
		s.runCall(call)
	}
}

func (s *Set) beginWrite(events []mailbox.Event) *write {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := new(write)
	for _, e := range events {
		key := keyOf(e)
		s.written[key] = append(s.written[key], w)
	}
	return w
}

func (s *Set) endWrite(w *write, events []mailbox.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range events {
		key := keyOf(e)
		s.written[key] = slices.DeleteFunc(s.written[key], func(other *write) bool { return other == w })
		if len(s.written[key]) == 0 {
			delete(s.written, key)
		}
	}
}

// runCall runs a listener's call, and waits for it unless writes are released.
func (s *Set) runCall(call func()) {
	ended := make(chan struct{})
	s.mu.Lock()
	s.start(func() {
		call()
		close(ended)
	})
	s.mu.Unlock()
	select {
	case <-ended:
	case <-s.released:
	}
}

// start runs f in a goroutine for which Close waits. The caller holds mu.
func (s *Set) start(f func()) {
	s.running++
	go func() {
		f()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running--
		s.changed.Broadcast()
	}()
}

// BusStats returns the counts of the bus, including those of the set.
func (s *Set) BusStats() eventbus.Stats {
	sum := s.o.Bus.Stats()
	s.mu.Lock()
	defer s.mu.Unlock()
	sum.Delivered += s.stats.Delivered
	sum.Lost += s.stats.Lost
	sum.Errors += s.stats.Errors
	sum.Queued += s.stats.Queued
	return sum
}

// BeginStop starts the time limit after which neither writes nor Close wait for listeners. Later calls
// do nothing.
func (s *Set) BeginStop(limit time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.deadline != nil {
		return
	}
	s.deadline = time.AfterFunc(limit, func() {
		s.release()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.overdue = true
		s.changed.Broadcast()
	})
}

// ReleaseWrites ends the wait of all present and later writes. The listeners still get their events.
func (s *Set) ReleaseWrites() { s.release() }

// Close waits until the listeners have handled their events, or the time limit has passed. No call
// begins afterwards, but one that hangs is left behind. BeginStop must have been called.
func (s *Set) Close() {
	s.release()
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.running > 0 && !s.overdue {
		s.changed.Wait()
	}
	s.deadline.Stop()
	s.closed = true
	for _, l := range s.listeners {
		if l.isBusy() {
			s.o.Log.Warn().Str("listener", l.program.Name).Int("queued", l.queue.size).Msg("an event listener did not finish in time")
		}
	}
}
