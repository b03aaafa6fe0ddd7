package eventlisteners

import (
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
	"github.com/starling-mail/starling/mailbox"
)

// A listener is one registration of a program's listener.
type listener struct {
	set     *Set
	program *eventbus.Listener
	skip    func(mailbox.Event) bool
	isSync  bool
	isLocal bool // it gets no events of other nodes
	limit   int  // of queue.size

	// Set.mu guards these fields.
	registration *eventbus.Registration
	queue        queue
	draining     bool // a goroutine works on the queue
	health       health
	overflowLog  loglimit.Lines
}

// isBusy reports whether a call is running or due. The caller holds Set.mu.
func (l *listener) isBusy() bool { return l.draining || len(l.health.calls) > 0 }

// accept takes events from the bus, in the publisher's goroutine.
func (l *listener) accept(events []mailbox.Event) error {
	events = slices.DeleteFunc(slices.Clone(events), l.skip)
	if len(events) == 0 {
		return nil
	}
	l.set.mu.Lock()
	defer l.set.mu.Unlock()
	writes := l.set.written[keyOf(events[0])]
	if !l.isSync || len(writes) == 0 {
		l.enqueue(events)
		return nil
	}
	call := sync.OnceFunc(func() { l.deliver(batch{events: events}) })
	for _, w := range writes {
		w.calls = append(w.calls, call)
	}
	return nil
}

// enqueue queues events, or drops the queue if it is full. The caller holds Set.mu.
func (l *listener) enqueue(events []mailbox.Event) {
	s := l.set
	l.startDraining()
	if l.queue.size+len(events) <= l.limit {
		l.queue.add(events, !l.isSync)
		s.stats.Queued += int64(len(events))
		return
	}
	s.stats.Lost += uint64(l.queue.size + len(events))
	s.stats.Queued -= int64(l.queue.size)
	l.queue.drop()
	l.health.overflowed = time.Now()
	due, _ := l.overflowLog.Due("")
	if due {
		s.o.Log.Warn().Str("listener", l.program.Name).Msg("an event listener is too slow, so its queue is dropped")
	}
}

// acceptLoss queues the notice that events have not reached this node.
func (l *listener) acceptLoss(extent loss) {
	l.set.mu.Lock()
	defer l.set.mu.Unlock()
	l.queue.addLoss(extent)
	l.startDraining()
}

// startDraining makes sure that a goroutine works on the queue. The caller holds Set.mu.
func (l *listener) startDraining() {
	if !l.draining {
		l.draining = true
		l.set.start(l.drain)
	}
}

func (l *listener) drain() {
	for {
		l.set.mu.Lock()
		next, ok := l.queue.take()
		l.set.stats.Queued -= int64(len(next.events))
		l.draining = ok
		l.set.mu.Unlock()
		if !ok {
			return
		}
		l.deliver(next)
	}
}

func (l *listener) deliver(b batch) {
	if len(b.events) > 0 {
		l.call(b.events, func() error { return l.program.Handle(b.events) })
	}
	notify := l.program.Lost
	if b.loss == anyLost && l.program.Compare != nil {
		notify = l.program.Compare
	}
	if b.loss != noneLost && notify != nil {
		l.call(nil, func() error {
			notify()
			return nil
		})
	}
}

// call runs a function of the program unless the registration has ended, and records the outcome.
func (l *listener) call(events []mailbox.Event, f func() error) {
	s := l.set
	s.mu.Lock()
	if s.closed || l.registration.Closed() {
		s.mu.Unlock()
		return
	}
	began := l.health.begin()
	s.mu.Unlock()

	err := recovering(f)
	if err != nil {
		line := s.o.Log.Error().Err(err).Str("listener", l.program.Name)
		if len(events) > 0 {
			line = line.Stringer("mailbox", events[0].Mailbox)
		}
		line.Msg("event listener failed")
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	l.health.end(began)
	switch {
	case err != nil:
		s.stats.Errors++
		l.health.fail(err)
	case len(events) > 0:
		s.stats.Delivered += uint64(len(events))
		l.health.failures = 0
	}
}

// recovering returns a panic of f as an error.
func recovering(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	err = f()
	if err != nil {
		return errors.New(err.Error()) // this method is the program's too, and may panic
	}
	return nil
}
