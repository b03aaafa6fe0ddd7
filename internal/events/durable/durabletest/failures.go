package durabletest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// has reports whether the delivery has the Change of the mailbox box with the ModSeq m.
func has(d durable.Delivery, box mailbox.ID, m mailbox.ModSeq) bool {
	return slices.ContainsFunc(d.Events, func(e mailbox.Event) bool {
		return e.Mailbox == box && e.Change != nil && e.Change.ModSeq == m
	})
}

// retried: an event that fails fewer than Options.Attempts times is handled in the end, in order,
// and does not become a dead letter.
func retried(f *fixture) {
	var failures atomic.Int32
	l := f.listen("a", func(_ context.Context, d durable.Delivery) error {
		if d.Events[0].Mailbox == f.boxes[0] && int(failures.Add(1)) < f.nodes.Options.Attempts {
			return errors.New("no")
		}
		return nil
	}, all...)
	f.fill(12)
	l.complete(false)
	if g := f.state("a"); g.Dead > 0 {
		f.Errorf("%d dead letters", g.Dead)
	}
}

// deadLetter: after the last attempt an event becomes a dead letter with its error. Then the next
// events of its mailbox are handled.
func deadLetter(f *fixture) {
	bad := f.modseq(f.boxes[0]) + 1
	var calls atomic.Int32
	l := f.listen("a", func(_ context.Context, d durable.Delivery) error {
		if has(d, f.boxes[0], bad) {
			calls.Add(1)
			return errors.New("bad\x00 event\xff")
		}
		return nil
	}, all...)
	f.add(0, 0)
	f.add(1, 0)
	l.wait("the event after the dead letter", func(list []handled) bool { return len(list) == 1 })
	d := f.dead("a", 1)[0]
	if want := f.nodes.Options.Attempts; int(calls.Load()) != want || d.Attempts != want {
		f.Errorf("%d calls and %d recorded attempts, want %d", calls.Load(), d.Attempts, want)
	}
	if d.Error != "bad event" || d.Event.Change.ModSeq != bad || d.Event.Mailbox != f.boxes[0] {
		f.Errorf("wrong dead letter: %+v", d)
	}
	f.stored("a", "no backlog", func(g mailstore.Group) bool { return g.Behind == 0 })
}

// othersGoOn: while the events of one mailbox fail, the events of other mailboxes are handled. The
// failing events wait, and none of them is skipped.
func othersGoOn(f *fixture) {
	var working atomic.Bool
	l := f.listen("a", func(_ context.Context, d durable.Delivery) error {
		if d.Events[0].Mailbox == f.boxes[0] && !working.Load() {
			return &mailbox.Error{Kind: mailbox.Unavailable, Op: "test"}
		}
		return nil
	}, all...)
	f.fill(30)
	l.complete(false, f.boxes[0])
	working.Store(true)
	l.complete(false)
}

// neighbours: if one event of a batch always fails, the other events of the batch do not become
// dead letters.
func neighbours(f *fixture) {
	first := f.modseq(f.boxes[0]) + 1
	bad := first + 3
	begun, gathered := make(chan struct{}, 1), make(chan struct{})
	var once sync.Once
	l := f.listen("a", func(_ context.Context, d durable.Delivery) error {
		if has(d, f.boxes[0], first) {
			once.Do(func() { // until all others are queued
				begun <- struct{}{}
				<-gathered
			})
		}
		if has(d, f.boxes[0], bad) {
			return errors.New("no")
		}
		return nil
	}, all...)
	f.add(0, 0)
	f.await(begun, "the first call")
	for range 6 {
		f.add(1, 0)
	}
	close(gathered)
	l.wait("neighbours", func(list []handled) bool { return len(list) == 6 })
	if d := f.dead("a", 1)[0]; d.Event.Change.ModSeq != bad {
		f.Errorf("dead letter for %d, want %d", d.Event.Change.ModSeq, bad)
	}
}

// systemDown: while the listener's own system is down, its events wait. They are handled later, and
// none becomes a dead letter.
func systemDown(f *fixture) {
	var calls atomic.Int32
	l := f.listen("a", func(context.Context, durable.Delivery) error {
		if int(calls.Add(1)) <= 2*f.nodes.Options.Attempts {
			return &mailbox.Error{Kind: mailbox.Unavailable, Op: "test"}
		}
		return nil
	}, all...)
	f.add(0, 0)
	l.complete(false)
	if g := f.state("a"); g.Dead > 0 {
		f.Errorf("%d dead letters", g.Dead)
	}
}

// someAccepted: if the listener's system accepts at most two events in one call, all events are
// handled nevertheless.
func someAccepted(f *fixture) {
	begun, gathered := make(chan struct{}, 1), make(chan struct{})
	var once sync.Once
	l := f.listen("a", func(_ context.Context, d durable.Delivery) error {
		once.Do(func() { // until all others are queued
			begun <- struct{}{}
			<-gathered
		})
		if len(d.Events) > 2 {
			return &mailbox.Error{Kind: mailbox.Unavailable, Op: "test"}
		}
		return nil
	}, all...)
	f.add(0, 0)
	f.await(begun, "the first call")
	for range 6 {
		f.add(1, 0)
	}
	close(gathered)
	l.complete(false)
}

// panics: if Handle panics, the event is delivered again, as after an error.
func panics(f *fixture) {
	l := f.listen("a", func(_ context.Context, d durable.Delivery) error {
		if d.Attempt == 1 {
			panic("once")
		}
		return nil
	}, all...)
	f.fill(3)
	l.complete(false)
}
