package durabletest

import (
	"context"
	"slices"
	"sync"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/mailbox"
)

// A listener records the events of one group on all nodes.
type listener struct {
	f     *fixture
	name  string
	since map[mailbox.ID]mailbox.ModSeq // the ModSeqs of the mailboxes before the group began
	// handle returns the result for a delivery. If handle is nil, every delivery succeeds.
	handle func(ctx context.Context, d durable.Delivery) error
	begun  chan struct{} // has an item for each rebuild

	mu      sync.Mutex
	handled []handled
	news    chan struct{}
}

// A handled is an event that a node has handled.
type handled struct {
	mailbox.Event
	node        int
	redelivered bool
}

// listen serves a group on some nodes, and waits until it has begun. All later events reach the
// group.
func (f *fixture) listen(name string, handle func(ctx context.Context, d durable.Delivery) error, nodes ...int) *listener {
	f.Helper()
	l := &listener{
		f:      f,
		name:   name,
		since:  make(map[mailbox.ID]mailbox.ModSeq),
		handle: handle,
		begun:  make(chan struct{}, 100),
		news:   make(chan struct{}, 1),
	}
	for _, box := range f.boxes {
		l.since[box] = f.modseq(box)
	}
	for _, n := range nodes {
		f.must(f.runners[n].Serve(l.group(n)))
	}
	f.await(l.begun, "the start of the group")
	return l
}

var all = []int{0, 1, 2}

func (f *fixture) modseq(box mailbox.ID) mailbox.ModSeq {
	f.Helper()
	s, err := f.nodes.Stores[0].Snapshot(f.Context(), box)
	f.must(err)
	return s.ModSeq
}

// await receives from c. If nothing comes within a time limit, it fails the test.
func (f *fixture) await(c <-chan struct{}, what string) {
	f.Helper()
	select {
	case <-c:
	case <-f.timeout():
		f.Fatalf("%s did not happen", what)
	}
}

// group returns the durable.Group to be served on one node. Its Handle records the events together
// with the number of the node.
func (l *listener) group(node int) durable.Group {
	return durable.Group{
		Name: l.name,
		Handle: func(ctx context.Context, d durable.Delivery) error {
			if l.handle != nil {
				if err := l.handle(ctx, d); err != nil {
					return err
				}
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			for _, e := range d.Events {
				l.handled = append(l.handled, handled{e, node, d.Redelivered})
			}
			select {
			case l.news <- struct{}{}:
			default:
			}
			return nil
		},
		Rebuild: func(context.Context, string) error {
			l.begun <- struct{}{}
			return nil
		},
	}
}

// all returns the events handled so far.
func (l *listener) all() []handled {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.handled)
}

// wait waits until is(list) returns true for the list of events handled so far, and returns these
// events. After a time limit it fails the test.
func (l *listener) wait(what string, is func([]handled) bool) []handled {
	l.f.Helper()
	for late := l.f.timeout(); ; {
		list := l.all()
		if is(list) {
			return list
		}
		select {
		case <-l.news:
		case <-late:
			l.f.Fatalf("group %s still waits for %s after %d events", l.name, what, len(list))
		}
	}
}

// complete waits until the group has handled all changes so far, except those of the ignored
// mailboxes. It fails the test if a change was skipped or came too early. If repeats is false, it
// also fails the test if a change was handled twice.
func (l *listener) complete(repeats bool, ignored ...mailbox.ID) []handled {
	l.f.Helper()
	want := make(map[mailbox.ID]mailbox.ModSeq)
	for box := range l.since {
		if !slices.Contains(ignored, box) {
			want[box] = l.f.modseq(box)
		}
	}
	list := l.wait("changes", func(list []handled) bool {
		have := make(map[mailbox.ID]mailbox.ModSeq)
		for _, h := range list {
			if h.Change != nil {
				have[h.Mailbox] = max(have[h.Mailbox], h.Change.ModSeq)
			}
		}
		for box, m := range want {
			if m > max(have[box], l.since[box]) {
				return false
			}
		}
		return true
	})
	at := make(map[mailbox.ID]mailbox.ModSeq)
	for _, h := range list {
		if _, ok := want[h.Mailbox]; !ok || h.Change == nil {
			continue
		}
		last := max(at[h.Mailbox], l.since[h.Mailbox])
		switch {
		case h.Change.Prev == last:
			at[h.Mailbox] = h.Change.ModSeq
		case h.Change.Prev > last:
			l.f.Errorf("the change with ModSeq %d was handled directly after ModSeq %d, so a change between them was skipped",
				h.Change.ModSeq, last)
		case !repeats:
			l.f.Errorf("the change with ModSeq %d was handled twice", h.Change.ModSeq)
		}
	}
	return list
}
