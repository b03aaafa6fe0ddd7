package durabletest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// oneNode: each event is handled by each group on exactly one node while nothing fails.
func oneNode(f *fixture) {
	a, b := f.listen("a", nil, all...), f.listen("b", nil, all...)
	f.fill(30)
	f.must(f.nodes.Stores[1].Subscribe(f.Context(), f.account, "news", true))
	for _, l := range []*listener{a, b} {
		l.complete(false)
		list := l.wait("the subscription", func(list []handled) bool {
			return slices.ContainsFunc(list, func(h handled) bool { return h.Kind == mailbox.EventSubscribed })
		})
		for _, h := range list {
			if h.node != list[0].node {
				f.Errorf("nodes %d and %d have handled events of group %s", list[0].node, h.node, l.name)
			}
		}
	}
}

// order: events of a mailbox are handled in order, in batches and one call at a time.
func order(f *fixture) {
	var running [3]atomic.Int32
	most := 0
	l := f.listen("a", func(_ context.Context, d durable.Delivery) error {
		i := slices.Index(f.boxes, d.Events[0].Mailbox)
		if i < 0 {
			return nil
		}
		if running[i].Add(1) > 1 {
			f.Error("two calls for one mailbox at a time")
		}
		defer running[i].Add(-1)
		if slices.ContainsFunc(d.Events, func(e mailbox.Event) bool { return e.Mailbox != f.boxes[i] }) {
			f.Error("events of several mailboxes in one call")
		}
		if i == 0 {
			most = max(most, len(d.Events))
		}
		return nil
	}, all...)
	f.fill(100)
	l.complete(false)
	if limit := f.nodes.Options.Batch; limit > 0 && most > limit {
		f.Errorf("%d events in one call, more than Options.Batch", most)
	}
}

// parallel: two mailboxes are handled at the same time.
func parallel(f *fixture) {
	var here [3]chan struct{}
	for i := range here {
		here[i] = make(chan struct{}, 1)
	}
	l := f.listen("a", func(ctx context.Context, d durable.Delivery) error {
		i := slices.Index(f.boxes, d.Events[0].Mailbox)
		here[i] <- struct{}{}
		select { // each waits for the other
		case <-here[1-i]:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}, all...)
	f.add(0, 0)
	f.add(0, 1)
	l.complete(false)
}

// groupsIndependent: a failing group does not stop another. The success of the other group does not
// count for the failing one: all its events become dead letters.
func groupsIndependent(f *fixture) {
	f.listen("bad", func(context.Context, durable.Delivery) error { return errors.New("no") }, all...)
	good := f.listen("good", nil, all...)
	f.fill(12)
	good.complete(false)
	f.dead("bad", 12)
}

// sameNameRefused: a second listener with the same group name is refused, and so are invalid
// groups.
func sameNameRefused(f *fixture) {
	l := f.listen("a", nil, all...)
	if err := f.runners[0].Serve(l.group(0)); err == nil || !strings.Contains(err.Error(), "served already") {
		f.Errorf("second listener: %v", err)
	}
	invalid := []durable.Group{
		{},
		{Name: "b"},
		{Name: "Ä", Handle: l.group(0).Handle},
		{Name: strings.Repeat("x", 65), Handle: l.group(0).Handle},
	}
	for _, g := range invalid {
		if err := f.runners[0].Serve(g); err == nil {
			f.Errorf("group %q was accepted", g.Name)
		}
	}
}

// someNodesOnly: a group that is registered on some nodes only is served on these nodes.
func someNodesOnly(f *fixture) {
	l := f.listen("a", nil, 2)
	f.fill(9)
	for _, h := range l.complete(false) {
		if h.node != 2 {
			f.Fatalf("handled on node %d", h.node)
		}
	}
}

// backlogLeft: if no node serves a group any more, its backlog stays, and an operator can see it.
// When a node serves the group again, the backlog is handled.
func backlogLeft(f *fixture) {
	l := f.listen("a", nil, 1)
	f.fill(3)
	l.complete(false)
	f.must(f.runners[1].Close(f.Context()))
	f.fill(6)
	if g := f.state("a"); g.Behind != 6 || g.Since.IsZero() || g.Holder != "" {
		f.Errorf("state of a group that no node serves: %+v, want 6 unhandled events and no holder", g)
	}
	f.start(2)
	f.must(f.runners[3].Serve(l.group(3)))
	l.complete(false)
	f.stored("a", "no backlog", func(g mailstore.Group) bool { return g.Behind == 0 })
	if err := f.runners[1].Serve(l.group(1)); err == nil {
		f.Error("a closed runner accepts a group")
	}
}

// rebuild: a new group is rebuilt before its first event. The rebuild is tried again after an
// error, and repeated when an operator asks for it.
func rebuild(f *fixture) {
	var calls atomic.Int32
	done := make(chan mailbox.ModSeq, 10)
	l := &listener{f: f, name: "a", since: make(map[mailbox.ID]mailbox.ModSeq), news: make(chan struct{}, 1)}
	g := l.group(0)
	g.Rebuild = func(ctx context.Context, _ string) error {
		if calls.Add(1) == 1 {
			return errors.New("no")
		}
		seen := f.modseq(f.boxes[0])
		f.add(1, 0) // a change during the rebuild is delivered after it
		done <- seen
		return nil
	}
	f.fill(6)
	for range 2 {
		if calls.Load() == 0 {
			f.must(f.runners[0].Serve(g))
		} else {
			yes := true
			f.must(f.groups().ChangeGroup(f.Context(), "a", mailstore.GroupChange{Rebuild: &yes}))
		}
		select {
		case seen := <-done:
			l.wait("change made during the rebuild", func(list []handled) bool {
				return slices.ContainsFunc(list, func(h handled) bool { return h.Change.Prev == seen })
			})
		case <-f.timeout():
			f.Fatal("no rebuild")
		}
	}
	f.stored("a", "no rebuild", func(g mailstore.Group) bool { return !g.Rebuild && g.Behind == 0 })
	if list := l.all(); len(list) != 2 {
		f.Errorf("%d events were handled, want only the 2 that were published during the rebuilds", len(list))
	}
}

// eventsMissed: if the feed no longer has all events that a group has yet to handle, the group is
// rebuilt.
func eventsMissed(f *fixture) {
	l := f.listen("a", nil, 0)
	f.sources[0].forgets.Store(true)
	f.add(0, 0)
	f.await(l.begun, "a rebuild")
	l.since[f.boxes[0]] = f.modseq(f.boxes[0])
	f.fill(6)
	l.complete(true)
}

// listenerPauses: a listener can pause its group. Its events wait until an operator resumes it.
func listenerPauses(f *fixture) {
	var paused, resumed atomic.Bool
	l := f.listen("a", func(context.Context, durable.Delivery) error {
		switch {
		case resumed.Load():
			return nil
		case paused.Load():
			f.Error("a paused group receives events")
		}
		return durable.ErrPause
	}, all...)
	f.fill(6)
	f.stored("a", "paused", func(g mailstore.Group) bool { return g.Paused && g.Holder == "" })
	paused.Store(true)
	f.fill(6)
	var enough []int64 // numbers of requests for the lease, by node
	for _, s := range f.sources {
		enough = append(enough, s.asked.Load()+2)
	}
	f.stored("a", "two more requests for its lease from each node", func(mailstore.Group) bool {
		for i, s := range f.sources {
			if s.asked.Load() < enough[i] {
				return false
			}
		}
		return true
	})
	resumed.Store(true)
	no := false
	f.must(f.groups().ChangeGroup(f.Context(), "a", mailstore.GroupChange{Paused: &no}))
	l.complete(false)
	if g := f.state("a"); g.Dead > 0 {
		f.Errorf("%d dead letters", g.Dead)
	}
}

// redelivery: an operator can redeliver one dead letter, all dead letters of a group, or all dead
// letters. Listeners on the bus and other groups do not receive the event again. Dead letters that
// fail again stay.
func redelivery(f *fixture) {
	var working atomic.Bool
	var published atomic.Int32
	handle := func(context.Context, durable.Delivery) error {
		if working.Load() {
			return nil
		}
		return errors.New("no")
	}
	a, b, other := f.listen("a", handle, all...), f.listen("b", handle, all...), f.listen("other", nil, all...)
	count := func(events []mailbox.Event) error {
		published.Add(int32(len(events)))
		return nil
	}
	for _, bus := range f.nodes.Buses {
		l := &eventbus.Listener{Name: "keys", Scope: eventbus.Mailbox, Delivery: eventbus.Sync, Handle: count}
		defer bus.Listen(l, eventbus.MailboxKey(f.boxes[0])).Close()
	}
	var changes []*mailbox.Change
	for range 3 {
		changes = append(changes, f.add(0, 0))
	}
	first := f.dead("a", 3)
	f.dead("b", 3)
	other.complete(false)
	for i, d := range first {
		if d.Event.Change.ModSeq != changes[i].ModSeq || d.Error != "no" || d.Attempts != f.nodes.Options.Attempts || d.Due {
			f.Errorf("dead letter %+v", d)
		}
	}
	before := published.Load()

	redeliver := func(group string, id int64, want int) {
		f.Helper()
		if n, err := f.groups().RedeliverDead(f.Context(), group, id); err != nil || n != want {
			f.Fatalf("%d dead letters were marked for redelivery, want %d: %v", n, want, err)
		}
	}
	redeliver("a", first[1].ID, 1) // fails again, and stays
	f.stored("a", "the result", func(mailstore.Group) bool {
		list, err := f.groups().DeadLetters(f.Context(), "a", first[0].ID, 1)
		f.must(err)
		return len(list) == 1 && !list[0].Due && list[0].Attempts == first[1].Attempts+1
	})
	working.Store(true)
	redeliver("a", first[1].ID, 1)
	f.dead("a", 2)
	if list := a.all(); len(list) != 1 || list[0].Change.ModSeq != changes[1].ModSeq || !list[0].redelivered {
		f.Errorf("group a has handled %+v, want only the one event that was redelivered", list)
	}
	redeliver("a", 0, 2)
	f.dead("a", 0)
	if n := len(b.all()); n > 0 {
		f.Errorf("group b has handled %d events, but only dead letters of group a were redelivered", n)
	}
	redeliver("", 0, 3)
	f.dead("b", 0)
	if x, y, z := len(a.all()), len(b.all()), len(other.all()); x != 3 || y != 3 || z != 3 {
		f.Errorf("groups a, b and other have handled %d, %d and %d events, want 3 each", x, y, z)
	}
	if again := published.Load() - before; again != 0 {
		f.Errorf("the bus has delivered %d events again, want 0", again)
	}
}
