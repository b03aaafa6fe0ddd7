package storetest

import (
	"reflect"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// eventually waits until ok returns true, and fails the test after a timeout.
func (f *fixture) eventually(ok func() bool) {
	f.Helper()
	deadline := time.After(time.Minute)
	for !ok() {
		select {
		case <-deadline:
			f.Fatal("the expected condition did not occur in time")
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (f *fixture) end() mailstore.Cursor {
	f.Helper()
	c, err := f.store.FeedEnd(f.ctx)
	f.must(err)
	return c
}

// feed reads the feed to its end, limit events at a time.
func (f *fixture) feed(after mailstore.Cursor, limit int) (all []mailbox.Event, end mailstore.Cursor) {
	f.Helper()
	for {
		events, next, err := f.store.ReadFeed(f.ctx, after, limit)
		f.must(err)
		if len(events) == 0 {
			return all, next
		}
		if len(events) > limit {
			f.Fatalf("%d events, at most %d were asked for", len(events), limit)
		}
		all, after = append(all, events...), next
	}
}

func testFeed(f *fixture) {
	start := f.end()
	events, next, err := f.store.ReadFeed(f.ctx, start, 10)
	f.must(err)
	if len(events) > 0 {
		f.Errorf("an empty feed: %v", events)
	}
	start = next
	a, inbox := f.inbox()
	f.add(inbox, imap.FlagSeen, "Work")
	f.add(inbox)
	f.flag(inbox, span(1, 2), imap.StoreFlagsAdd, imap.FlagFlagged)
	f.expunge(inbox, span(1, 1))
	f.create(a, "Ärger/x")
	f.must(f.store.Rename(f.ctx, a, "Ärger/x", "y"))
	f.must(f.store.Subscribe(f.ctx, a, "y", true))
	f.must(f.store.Subscribe(f.ctx, a, "y", false))
	_, err = f.store.Move(f.ctx, inbox, f.lookup(a, "y").ID, span(2, 2))
	f.must(err)
	f.must(f.store.Rename(f.ctx, a, mailbox.Inbox, "z"))
	f.must(f.store.Delete(f.ctx, a, "y"))
	f.must(f.store.SetQuota(f.ctx, a, nil))
	want := f.told.all()
	var first []mailbox.Event
	for _, limit := range []int{1, 3, 1000} {
		got, end := f.feed(start, limit)
		if len(got) != len(want) {
			f.Fatalf("the feed has %d events, %d were published", len(got), len(want))
		}
		if first == nil {
			first = got
		}
		for i, e := range got {
			same := e.Seq == first[i].Seq && e.At.Equal(first[i].At)
			ascending := i == 0 || e.Seq > got[i-1].Seq
			current := time.Since(e.At).Abs() <= 30*time.Minute
			if !same || !ascending || !current {
				f.Errorf("event %d has Seq %d and time %v: Seq must ascend, the time must be current, "+
					"and both must be the same in every reading", i, e.Seq, e.At)
			}
			e.Seq, e.At = 0, time.Time{}
			if !reflect.DeepEqual(e, want[i]) {
				f.Errorf("event %d: %+v %+v, published was %+v %+v", i, e, e.Change, want[i], want[i].Change)
			}
		}
		for _, c := range []mailstore.Cursor{end, f.end()} {
			if events, _ := f.feed(c, 1); len(events) > 0 {
				f.Errorf("events after the end: %+v", events)
			}
		}
	}
	for _, bad := range []mailstore.Cursor{"", "x", start + "0", "00000000000000000000000000000000.0.0"} {
		_, _, err := f.store.ReadFeed(f.ctx, bad, 1)
		f.kind(err, mailbox.NonExistent)
	}
}

// testFeedWriters reads the feed while many goroutines write. The feed must have every event once,
// and the events of each mailbox in order.
func testFeedWriters(f *fixture) {
	const writers, each = 8, 40
	a, inbox := f.inbox()
	boxes := []mailbox.ID{inbox, f.create(a, "x").ID, f.create(a, "y").ID}
	cursor := f.end()
	n := f.told.count()
	var wg sync.WaitGroup
	done := make(chan struct{})
	for w := range writers {
		wg.Go(func() {
			for i := range each {
				d, err := f.store.Receive(f.ctx, newReader(f.mail(200)), 1000)
				if err == nil {
					_, err = f.store.Append(f.ctx, boxes[(w+i)%len(boxes)], []mailstore.Incoming{{Draft: d}})
					d.Discard()
				}
				if err != nil {
					f.Error(err)
					return
				}
			}
		})
	}
	go func() { wg.Wait(); close(done) }()
	var got []mailbox.Event
	for running := true; running; {
		select {
		case <-done:
			running = false
		default:
		}
		events, next := f.feed(cursor, 7)
		got, cursor = append(got, events...), next
	}
	wg.Wait()
	want := f.told.all()[n:]
	f.equal("events", len(got), len(want))
	last := make(map[mailbox.ID]mailbox.ModSeq)
	for _, e := range got {
		if prev, ok := last[e.Mailbox]; ok && e.Change.Prev != prev {
			f.Fatalf("after modseq %d the feed goes on with %d", prev, e.Change.Prev)
		}
		last[e.Mailbox] = e.Change.ModSeq
	}
}

func testFeedRetention(f *fixture) {
	start := f.end()
	_, inbox := f.inbox()
	f.fill(inbox, 3)
	f.eventually(func() bool {
		f.maintain()
		_, _, err := f.store.ReadFeed(f.ctx, start, 10)
		if err != nil {
			f.kind(err, mailbox.NonExistent)
		}
		return err != nil
	})
	// A reader that has read all events misses nothing. But if the store sees other transactions in
	// progress at this moment, even in another database, it cannot be sure that the reader has all
	// events. Then it may refuse the cursor. Its own maintenance may also remove the next event.
	f.eventually(func() bool {
		f.add(inbox)
		end := f.end()
		f.maintain()
		f.add(inbox)
		events, _, err := f.store.ReadFeed(f.ctx, end, 10)
		if err != nil {
			f.kind(err, mailbox.NonExistent)
			return false
		}
		f.equal("events after", len(events), 1)
		return true
	})
}
