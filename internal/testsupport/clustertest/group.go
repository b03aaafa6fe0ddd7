package clustertest

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"sync"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/mailbox"
)

// groupName is the durable group that all nodes serve.
const groupName = "sim"

// A ledger records the work of the durable group. For each mailbox, it has the ModSeq up to which
// the group knows all changes. A search index records its progress in the same way.
type ledger struct {
	sim *sim

	mu      sync.Mutex
	known   map[mailbox.ID]mailbox.ModSeq
	rebuilt map[mailbox.ID]mailbox.ModSeq // ModSeq at the last rebuild; the group may get the changes up to it as events, too
}

func newLedger(s *sim) *ledger {
	return &ledger{sim: s, known: make(map[mailbox.ID]mailbox.ModSeq), rebuilt: make(map[mailbox.ID]mailbox.ModSeq)}
}

// serve starts a Runner that handles the group's events on an instance.
func (l *ledger) serve(i *instance, number int) *durable.Runner {
	p := l.sim.plan
	o := durable.Options{
		Sources:   i.store.GroupSources(),
		Node:      fmt.Sprintf("%s#%d", i.node.name, number),
		Lease:     p.lease,
		Workers:   2,
		Batch:     5,
		Queue:     16,
		RetryBase: 20 * time.Millisecond,
		RetryMax:  200 * time.Millisecond,
		Record:    p.record,
		Log:       l.sim.zerolog(i.node.name),
	}
	if p.hurried {
		o.Bus = i.bus
	}
	r := durable.New(o)
	err := r.Serve(durable.Group{
		Name:    groupName,
		Handle:  func(ctx context.Context, d durable.Delivery) error { return l.handle(i, d) },
		Rebuild: func(ctx context.Context, _ string) error { return l.rebuild(ctx, i) },
	})
	if err != nil {
		l.sim.fail(i.node.name, "%v", err)
	}
	return r
}

// handle handles a Delivery. Some deliveries fail, depending on the seed.
func (l *ledger) handle(i *instance, d durable.Delivery) error {
	select {
	case <-i.dead:
		return errDead
	default:
	}
	first := &d.Events[0]
	if first.Change == nil {
		return nil
	}
	h := fnv.New64a()
	fmt.Fprint(h, l.sim.plan.seed, first.Mailbox, first.Change.ModSeq, d.Attempt)
	if d.Attempt < 4 && h.Sum64()%8 == 0 {
		return errors.New("the listener fails")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range d.Events {
		c, known := e.Change, l.known[e.Mailbox]
		l.sim.log.add(i.node.name, "group: change %d of %s", c.ModSeq, e.Mailbox)
		l.sim.log.sum("group "+e.Mailbox.String(), []byte(fmt.Sprint(i.node.name, c.ModSeq)))
		switch {
		case c.Prev > known:
			const format = "the durable group knows the changes up to ModSeq %d of mailbox %s, " +
				"but gets the one from %d to %d: it has missed some"
			l.sim.fail(i.node.name, format, known, e.Mailbox, c.Prev, c.ModSeq)
		case c.ModSeq > known:
			l.known[e.Mailbox] = c.ModSeq
		case l.sim.plan.calm && c.ModSeq > l.rebuilt[e.Mailbox]:
			l.sim.fail(i.node.name, "the durable group gets change %d of %s twice", c.ModSeq, e.Mailbox)
		}
	}
	return nil
}

// rebuild reads all mailboxes from the store.
func (l *ledger) rebuild(ctx context.Context, i *instance) error {
	for _, u := range l.sim.users {
		for _, b := range u.boxes {
			s, err := i.store.Snapshot(ctx, b.id)
			if err != nil {
				return err
			}
			l.mu.Lock()
			l.known[b.id] = max(l.known[b.id], s.ModSeq)
			l.rebuilt[b.id] = max(l.rebuilt[b.id], s.ModSeq)
			l.mu.Unlock()
		}
	}
	return nil
}

// settle waits until the group knows all changes.
func (l *ledger) settle() {
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		synctest.Wait()
		missing := l.missing()
		if missing == "" {
			return
		}
		if time.Now().After(end) {
			l.sim.fail("sim", "%s", missing)
			return
		}
	}
}

// missing describes a mailbox with changes that the group does not know. It returns "" if there is
// none.
func (l *ledger) missing() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, u := range l.sim.users {
		for _, b := range u.boxes {
			if _, _, last := b.truth.now(); l.known[b.id] != last {
				const format = "the durable group knows the changes up to ModSeq %d of mailbox %s (%s), " +
					"but the last one has ModSeq %d"
				return fmt.Sprintf(format, l.known[b.id], b.name, b.id, last)
			}
		}
	}
	return ""
}
