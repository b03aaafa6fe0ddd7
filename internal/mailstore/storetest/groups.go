package storetest

import (
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// A grouped is a fixture with the source that has the events of one mailbox.
type grouped struct {
	*fixture
	mailstore.GroupSource
	inbox mailbox.ID
}

// groups adds a user and returns the source of the user's events.
func (f *fixture) groups() grouped {
	f.Helper()
	a, inbox := f.inbox()
	shard := f.shard(a)
	for _, source := range f.store.GroupSources() {
		if source.Name == shard {
			return grouped{f, source, inbox}
		}
	}
	f.Skip("the store does not support durable groups")
	return grouped{}
}

// shard returns the shard of an account, or "" if the store has no shards.
func (f *fixture) shard(account mailbox.AccountID) string {
	f.Helper()
	shard, err := f.store.ShardOf(f.ctx, account)
	if mailbox.KindOf(err) == mailbox.Cannot {
		return ""
	}
	f.must(err)
	return shard
}

// lease takes or renews a lease. It returns nil if another holder has it, or the group is paused.
func (g grouped) lease(name, holder string, ttl time.Duration) *mailstore.Lease {
	g.Helper()
	l, err := g.LeaseGroup(g.ctx, name, holder, ttl)
	g.must(err)
	return l
}

// take does the same as lease, and fails the test if holder does not get the lease.
func (g grouped) take(name, holder string) *mailstore.Lease {
	g.Helper()
	l := g.lease(name, holder, time.Hour)
	if l == nil {
		g.Fatalf("%s does not get the lease of group %s", holder, name)
	}
	return l
}

func (g grouped) advance(l *mailstore.Lease, p mailstore.Progress) {
	g.Helper()
	g.must(g.AdvanceGroup(g.ctx, l, p))
}

// state returns one group of GroupList.
func (g grouped) state(name string) mailstore.Group {
	g.Helper()
	list, err := g.GroupList(g.ctx)
	g.must(err)
	for _, s := range list {
		if s.Name == name {
			return s
		}
	}
	g.Fatalf("no group %q in %+v", name, list)
	return mailstore.Group{}
}

// events reads the events after a group's cursor, and the cursor after them.
func (g grouped) events(l *mailstore.Lease) ([]mailbox.Event, mailstore.Cursor) {
	g.Helper()
	events, next, err := g.ReadFeed(g.ctx, l.Cursor, 1000)
	g.must(err)
	return events, next
}

func (g grouped) dead(group string, after int64, limit int) []mailstore.DeadLetter {
	g.Helper()
	list, err := g.DeadLetters(g.ctx, group, after, limit)
	g.must(err)
	return list
}

// letters returns n new dead letters.
func letters(n int) (list []mailstore.DeadLetter) {
	for i := range n {
		e := mailbox.Event{Kind: mailbox.EventSubscribed, Account: mailbox.AccountID{1}, Name: fmt.Sprint("box ", i)}
		list = append(list, mailstore.DeadLetter{At: time.Unix(1e9+int64(i), 0), Event: e, Attempts: 8, Error: fmt.Sprint("error ", i)})
	}
	return list
}

// testGroupLease: one holder at a time has a lease, and an earlier holder cannot record progress.
func testGroupLease(f *fixture) {
	g := f.groups()
	g.fill(g.inbox, 2)
	first := g.take("index", "a")
	if !first.Rebuild || first.Redeliver || first.Group != "index" || first.Holder != "a" {
		g.Errorf("lease of a new group: %+v", first)
	}
	if events, _ := g.events(first); len(events) > 0 {
		g.Errorf("a new group gets %d events from before its creation", len(events))
	}
	if l := g.lease("index", "b", time.Hour); l != nil {
		g.Errorf("two holders: %+v and %+v", first, l)
	}
	g.equal("renewed lease", g.take("index", "a"), first)
	if s := g.state("index"); s.Holder != "a" || time.Until(s.Until) < 50*time.Minute || !s.Rebuild || s.Behind != 0 || !s.Since.IsZero() {
		g.Errorf("state %+v", s)
	}
	g.take("other", "b") // groups are independent

	g.must(g.ReleaseGroup(g.ctx, first))
	if s := g.state("index"); s.Holder != "" || !s.Until.IsZero() {
		g.Errorf("group after the release of its lease: %+v, want no holder", s)
	}
	g.kind(g.AdvanceGroup(g.ctx, first, mailstore.Progress{Rebuilt: true}), mailbox.InUse)

	// A holder that does not renew its lease loses it.
	second := g.lease("index", "b", time.Millisecond)
	if second == nil || second.Fence <= first.Fence {
		g.Fatalf("lease %+v after %+v", second, first)
	}
	var third *mailstore.Lease
	g.eventually(func() bool {
		third = g.lease("index", "c", time.Hour)
		return third != nil
	})
	if third.Fence <= second.Fence {
		g.Errorf("lease %+v after %+v", third, second)
	}
	g.add(g.inbox)
	_, next := g.events(second)
	g.kind(g.AdvanceGroup(g.ctx, second, mailstore.Progress{Cursor: next, Rebuilt: true, Dead: letters(1)}), mailbox.InUse)
	g.must(g.ReleaseGroup(g.ctx, second))
	if s := g.state("index"); s.Holder != "c" || !s.Rebuild || s.Behind != 1 || s.Dead != 0 {
		g.Errorf("an earlier holder changed the group: %+v", s)
	}
	for _, bad := range []string{"", "a\x00b", "\xff", string(make([]byte, 1000))} {
		_, err := g.LeaseGroup(g.ctx, bad, "a", time.Hour)
		g.kind(err, mailbox.Cannot)
	}
}

// testGroupHolders: many nodes want a lease at the same moment. One of them gets it, and another
// one after each release. No event is handled twice or skipped.
func testGroupHolders(f *fixture) {
	const holders, events = 8, 40
	g := f.groups()
	g.must(g.ReleaseGroup(g.ctx, g.take("index", "first")))
	g.fill(g.inbox, events)
	var mu sync.Mutex
	var got []mailbox.ModSeq
	fences := make(map[int64]string)
	var wg sync.WaitGroup
	for h := range holders {
		wg.Go(func() {
			holder := fmt.Sprint("holder ", h)
			for done := false; !done; {
				l, err := g.LeaseGroup(g.ctx, "index", holder, time.Hour)
				if err != nil {
					g.Error(err)
					return
				}
				if l == nil {
					mu.Lock()
					done = len(got) >= events
					mu.Unlock()
					continue
				}
				list, next, err := g.ReadFeed(g.ctx, l.Cursor, 3)
				if err == nil {
					err = g.AdvanceGroup(g.ctx, l, mailstore.Progress{Cursor: next})
				}
				if err != nil {
					g.Error(err)
					return
				}
				mu.Lock()
				if other, ok := fences[l.Fence]; ok {
					g.Errorf("%s and %s have had the same fence", other, holder)
				}
				fences[l.Fence] = holder
				for _, e := range list {
					got = append(got, e.Change.ModSeq)
				}
				done = len(got) >= events
				mu.Unlock()
				if err := g.ReleaseGroup(g.ctx, l); err != nil {
					g.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	g.equal("number of events", len(got), events)
	for i := range got[1:] {
		if got[i+1] != got[i]+1 {
			g.Fatalf("events were handled in the order %v", got)
		}
	}
}

// testGroupProgress: GroupList shows how many events a group has not handled yet. The next holder
// of the lease continues where the previous one stopped.
func testGroupProgress(f *fixture) {
	g := f.groups()
	l := g.take("index", "a")
	before := time.Now().Add(-time.Minute) // the database's clock may differ a little
	g.fill(g.inbox, 3)
	if s := g.state("index"); s.Behind != 3 || s.Since.Before(before) || time.Until(s.Since) > time.Minute {
		g.Errorf("group %+v, want 3 unhandled events", s)
	}
	events, next, err := g.ReadFeed(g.ctx, l.Cursor, 2)
	g.must(err)
	g.equal("number of events", len(events), 2)
	dead := letters(1)
	g.advance(l, mailstore.Progress{Cursor: next, Rebuilt: true, Dead: dead})
	if s := g.state("index"); s.Behind != 1 || s.Since.IsZero() || s.Rebuild || s.Dead != 1 {
		g.Errorf("group %+v, want 1 unhandled event, 1 dead letter and no Rebuild", s)
	}
	g.must(g.ReleaseGroup(g.ctx, l))
	l = g.take("index", "b")
	if l.Cursor != next || l.Rebuild {
		g.Errorf("the next holder gets %+v, want cursor %s", l, next)
	}
	events, next = g.events(l)
	g.equal("number of remaining events", len(events), 1)
	g.advance(l, mailstore.Progress{Cursor: next})
	if s := g.state("index"); s.Behind != 0 || !s.Since.IsZero() || s.Dead != 1 {
		g.Errorf("group %+v, want no unhandled event and 1 dead letter", s)
	}
	g.kind(g.AdvanceGroup(g.ctx, l, mailstore.Progress{Cursor: "x"}), mailbox.NonExistent)
	g.equal("cursor after a bad one", g.take("index", "b").Cursor, next)

	for _, on := range []bool{true, false} {
		g.must(g.ChangeGroup(g.ctx, "index", mailstore.GroupChange{Rebuild: &on}))
		if l := g.take("index", "b"); l.Rebuild != on || l.Cursor != next {
			g.Errorf("lease after Rebuild was set to %t: %+v", on, l)
		}
	}
}

// testGroupPause: a paused group has no holder. A removed group is created again by the next lease.
func testGroupPause(f *fixture) {
	g := f.groups()
	l := g.take("index", "a")
	pause := func(on bool) {
		g.Helper()
		g.must(g.ChangeGroup(g.ctx, "index", mailstore.GroupChange{Paused: &on}))
		g.equal("paused", g.state("index").Paused, on)
	}
	pause(true)
	if l := g.lease("index", "a", time.Hour); l != nil {
		g.Errorf("lease of a paused group: %+v", l)
	}
	g.add(g.inbox)
	events, next := g.events(l)
	g.equal("number of events", len(events), 1)
	g.advance(l, mailstore.Progress{Cursor: next, Rebuilt: true, Dead: letters(2)}) // the last holder can still record its work
	pause(false)
	if again := g.take("index", "a"); again.Cursor != next || again.Rebuild {
		g.Errorf("after the pause: %+v, want cursor %s", again, next)
	}

	g.must(g.RemoveGroup(g.ctx, "index"))
	g.equal("dead letters of a removed group", g.dead("", 0, 10), []mailstore.DeadLetter{})
	g.kind(g.AdvanceGroup(g.ctx, l, mailstore.Progress{Rebuilt: true}), mailbox.InUse)
	g.must(g.ReleaseGroup(g.ctx, l))
	g.kind(g.RemoveGroup(g.ctx, "index"), mailbox.NonExistent)
	g.kind(g.ChangeGroup(g.ctx, "index", mailstore.GroupChange{}), mailbox.NonExistent)
	if again := g.take("index", "a"); !again.Rebuild || again.Fence <= l.Fence {
		g.Errorf("lease of the group after it was created again: %+v; the earlier lease was %+v", again, l)
	}
}

// testDeadLetters stores, redelivers and removes dead letters.
func testDeadLetters(f *fixture) {
	g := f.groups()
	a, b := g.take("a", "x"), g.take("b", "x")
	want := letters(3)
	g.advance(a, mailstore.Progress{Dead: want})
	g.advance(b, mailstore.Progress{Dead: letters(1)})
	list := g.dead("a", 0, 10)
	if len(list) != 3 {
		g.Fatalf("dead letters %+v", list)
	}
	for i, d := range list {
		want[i].ID, want[i].Group = d.ID, "a"
		if !d.At.Equal(want[i].At) {
			g.Errorf("time %v, want %v", d.At, want[i].At)
		}
		d.At = want[i].At
		if !reflect.DeepEqual(d, want[i]) || d.ID <= 0 || i > 0 && d.ID <= list[i-1].ID {
			g.Errorf("%+v, want %+v", d, want[i])
		}
	}
	all := g.dead("", 0, 10)
	g.equal("dead letters of all groups", len(all), 4)
	g.equal("a page of them", g.dead("", all[0].ID, 2), all[1:3])

	count := func(what string, n int, err error, want int) {
		g.Helper()
		g.must(err)
		g.equal(what, n, want)
	}
	n, err := g.RedeliverDead(g.ctx, "a", list[1].ID)
	count("one", n, err, 1)
	n, err = g.RedeliverDead(g.ctx, "b", list[0].ID)
	count("one of another group", n, err, 0)
	n, err = g.RedeliverDead(g.ctx, "c", 0)
	count("all of a missing group", n, err, 0)
	if !g.take("a", "x").Redeliver || g.take("b", "x").Redeliver {
		g.Error("Redeliver is set for the wrong group, or not set")
	}
	due := func(want ...bool) {
		g.Helper()
		var got []bool
		for _, d := range g.dead("a", 0, 10) {
			got = append(got, d.Due)
		}
		g.equal("due", got, want)
	}
	due(false, true, false)
	again := list[1]
	again.At, again.Attempts, again.Error = again.At.Add(time.Hour), 16, "fails \x00 \xff again"
	g.advance(a, mailstore.Progress{Dead: []mailstore.DeadLetter{again}})
	due(false, false, false)
	d := g.dead("a", list[0].ID, 1)[0]
	if !d.At.Equal(again.At) || d.Attempts != 16 || d.Error != "fails ? ? again" || !reflect.DeepEqual(d.Event, again.Event) {
		g.Errorf("%+v, want %+v", d, again)
	}
	n, err = g.RedeliverDead(g.ctx, "a", 0)
	count("all of a group", n, err, 3)
	due(true, true, true)
	g.advance(a, mailstore.Progress{Resolved: []int64{list[0].ID, list[1].ID, all[3].ID}})
	due(true)
	g.equal("dead letters of another group", g.state("b").Dead, 1)
	n, err = g.RemoveDead(g.ctx, "a", list[2].ID)
	count("removed", n, err, 1)
	g.equal("group a", g.state("a").Dead, 0)
	if g.take("a", "x").Redeliver {
		g.Error("Redeliver is still set, although no dead letter is left")
	}
	n, err = g.RedeliverDead(g.ctx, "", 0)
	count("all", n, err, 1)
	n, err = g.RemoveDead(g.ctx, "", 0)
	count("all removed", n, err, 1)

	// The number of dead letters is limited, so that a group that always fails does not fill the
	// disk.
	g.kind(g.AdvanceGroup(g.ctx, a, mailstore.Progress{Rebuilt: true, Dead: letters(semantics.MaxDead + 1)}), mailbox.Limit)
	if s := g.state("a"); s.Dead != 0 || !s.Rebuild {
		g.Errorf("too many dead letters were recorded: %+v", s)
	}
}

// testGroupKeepsEvents: the feed keeps expired events until all groups have handled them.
func testGroupKeepsEvents(f *fixture) {
	g := f.groups()
	start, err := g.FeedEnd(g.ctx)
	g.must(err)
	l, paused := g.take("index", "a"), true
	g.fill(g.inbox, 3)
	g.must(g.ChangeGroup(g.ctx, "index", mailstore.GroupChange{Paused: &paused})) // a paused group needs its events too
	g.maintain()
	events, next := g.events(l)
	g.equal("number of events", len(events), 3)
	g.eventually(func() bool {
		g.advance(l, mailstore.Progress{Cursor: next, Rebuilt: true})
		_, next, err = g.ReadFeed(g.ctx, next, 10) // the cursor may change without events
		g.must(err)
		g.maintain()
		_, _, err := g.ReadFeed(g.ctx, start, 10)
		return mailbox.KindOf(err) == mailbox.NonExistent
	})
}

// testGroupTooFarBehind: a group must be rebuilt if it is so far behind that the feed has dropped
// its events.
func testGroupTooFarBehind(f *fixture) {
	g := f.groups()
	l := g.take("index", "a")
	g.advance(l, mailstore.Progress{Rebuilt: true})
	g.fill(g.inbox, 3)
	g.eventually(func() bool {
		g.maintain()
		return g.state("index").Rebuild
	})
	if l := g.take("index", "a"); !l.Rebuild {
		g.Errorf("lease %+v", l)
	}
	_, _, err := g.ReadFeed(g.ctx, l.Cursor, 10)
	g.kind(err, mailbox.NonExistent)
	// After a loss of events, the group needs both a rebuild and a new cursor. Neither alone is
	// enough.
	g.advance(l, mailstore.Progress{Rebuilt: true})
	if !g.state("index").Rebuild {
		g.Error("the group continues although events are missing")
	}
	end, err := g.FeedEnd(g.ctx)
	g.must(err)
	g.advance(l, mailstore.Progress{Cursor: end})
	if l := g.take("index", "a"); !l.Rebuild || l.Cursor != end {
		g.Errorf("lease after the cursor moved, but before the end of the rebuild: %+v, want Rebuild and cursor %s", l, end)
	}
	no := false
	g.must(g.ChangeGroup(g.ctx, "index", mailstore.GroupChange{Rebuild: &no}))
	if l := g.take("index", "a"); l.Rebuild {
		g.Errorf("lease after Rebuild was cleared: %+v", l)
	} else if _, _, err := g.ReadFeed(g.ctx, l.Cursor, 10); err != nil {
		g.Error(err)
	}
}
