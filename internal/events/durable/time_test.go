package durable_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/events/durable/durabletest"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// serve serves a group on all nodes, and returns the runners.
func serve(t *testing.T, n durabletest.Nodes, handle func(ctx context.Context, d durable.Delivery) error) (runners []*durable.Runner) {
	t.Helper()
	for i, s := range n.Stores {
		o := n.Options
		o.Sources, o.Node, o.Bus = s.GroupSources(), string(rune('a'+i)), n.Buses[i]
		r := durable.New(o)
		t.Cleanup(func() { r.Close(context.Background()) })
		if err := r.Serve(durable.Group{Name: "g", Handle: handle}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		runners = append(runners, r)
	}
	return runners
}

// inbox adds a user and returns the user's INBOX.
func inbox(t *testing.T, s mailstore.Store) mailbox.ID {
	t.Helper()
	u, err := s.AddUser(t.Context(), mailbox.User{Name: "ada"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	info, err := s.Lookup(t.Context(), u.Account, "INBOX")
	if err != nil {
		t.Fatal(err)
	}
	return info.ID
}

func mustWrite(t *testing.T, s mailstore.Store, box mailbox.ID) {
	t.Helper()
	if _, err := write(t.Context(), s, box); err != nil {
		t.Fatal(err)
	}
}

// TestAtOnce shows that an event published on any node is handled within milliseconds, even if the
// holder of the lease has just stopped.
func TestAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		n := inMemory(t, nil)
		box := inbox(t, n.Stores[0])
		handled := make(chan time.Time, 1)
		runners := serve(t, n, func(context.Context, durable.Delivery) error {
			handled <- time.Now()
			return nil
		})
		within := func(node int, limit time.Duration) {
			t.Helper()
			start := time.Now()
			mustWrite(t, n.Stores[node], box)
			if d := (<-handled).Sub(start); d > limit {
				t.Errorf("an event of node %d was handled after %v", node, d)
			}
		}
		for i := range 20 {
			within(i%3, 5*time.Millisecond)
		}
		time.Sleep(time.Minute)
		if err := runners[0].Close(t.Context()); err != nil { // it started first and has the lease
			t.Fatal(err)
		}
		within(2, 0)
		if !runners[2].Stats()[0].Holding {
			t.Error("the publishing node has not taken the lease")
		}
	})
}

// TestIdle shows how rarely the store is called without events. Three times in the duration of a
// lease, each of the three nodes asks for the lease or renews it, and one node reads the feed.
// There are no other calls.
func TestIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var mu sync.Mutex
		calls := make(map[string]int)
		n := inMemory(t, func(_ context.Context, step memory.Step, op string) error {
			mu.Lock()
			defer mu.Unlock()
			if step == memory.Before {
				calls[op]++
			}
			return nil
		})
		serve(t, n, func(context.Context, durable.Delivery) error { return nil })
		mu.Lock()
		clear(calls)
		mu.Unlock()
		time.Sleep(time.Hour)
		mu.Lock()
		defer mu.Unlock()
		thirds := int(time.Hour / (durable.DefaultLease / 3))
		for op, most := range map[string]int{"LeaseGroup": 3 * thirds, "ReadFeed": thirds} {
			if calls[op] > most+3 {
				t.Errorf("%d calls of %s, want %d", calls[op], op, most)
			}
			delete(calls, op)
		}
		if len(calls) > 0 {
			t.Errorf("other calls: %v", calls)
		}
	})
}

// A later is an error that demands this pause before the next attempt.
type later time.Duration

func (l later) Error() string             { return "later" }
func (l later) RetryAfter() time.Duration { return time.Duration(l) }

// TestPauses: the pauses between the attempts for one event double up to a limit, unless the
// listener asks for another pause.
func TestPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		n := inMemory(t, nil)
		box := inbox(t, n.Stores[0])
		var at []time.Time
		runners := serve(t, n, func(context.Context, durable.Delivery) error {
			at = append(at, time.Now())
			if len(at) == 3 {
				return later(10 * time.Minute)
			}
			return errors.New("no")
		})
		mustWrite(t, n.Stores[0], box)
		synctest.Sleep(time.Hour)
		if len(at) != durable.DefaultAttempts {
			t.Fatalf("%d attempts", len(at))
		}
		for i, want := range []time.Duration{1, 2, 600, 8, 16, 32, 60} {
			want *= time.Second
			got := at[i+1].Sub(at[i])
			if got < want*3/4 || got > want*5/4 || i == 2 && got != want {
				t.Errorf("pause %d is %v, want about %v", i+1, got, want)
			}
		}
		if s := runners[0].Stats()[0]; s.Dead != 1 || s.Failures != durable.DefaultAttempts || s.Queued != 0 || s.Handled != 0 {
			t.Errorf("%+v", s)
		}
	})
}

// TestManyDeadLetters fills the store with dead letters. The group continues until further dead
// letters fill its queue, and then waits for an operator. No event is lost or repeated.
func TestManyDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		n := inMemory(t, nil)
		n.Options.Queue, n.Options.Attempts = 8, 1
		box := inbox(t, n.Stores[0])
		groups := n.Stores[0].GroupSources()[0]
		l, err := groups.LeaseGroup(t.Context(), "g", "test", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		dead := make([]mailstore.DeadLetter, semantics.MaxDead)
		for i := range dead {
			dead[i] = mailstore.DeadLetter{Event: mailbox.Event{Kind: mailbox.EventQuotaChanged}, Error: "full"}
		}
		if err := errors.Join(groups.AdvanceGroup(t.Context(), l, mailstore.Progress{Dead: dead}), groups.ReleaseGroup(t.Context(), l)); err != nil {
			t.Fatal(err)
		}
		calls := 0
		serve(t, n, func(_ context.Context, d durable.Delivery) error {
			if len(d.Events) == 1 {
				calls++
			}
			return errors.New("no")
		})
		for range 100 {
			mustWrite(t, n.Stores[0], box)
		}
		time.Sleep(10 * time.Minute)
		if calls < n.Options.Queue/2 || calls > n.Options.Queue {
			t.Errorf("%d events were given up with a queue of %d", calls, n.Options.Queue)
		}
		if _, err := groups.RemoveDead(t.Context(), "g", 0); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)
		list, err := groups.DeadLetters(t.Context(), "g", 0, 1000)
		if err != nil {
			t.Fatal(err)
		}
		if len(list) != 100 || calls != 100 {
			t.Errorf("%d dead letters after %d calls, want 100", len(list), calls)
		}
		for i, d := range list {
			if i > 0 && d.Event.Change.Prev != list[i-1].Event.Change.ModSeq {
				t.Fatalf("dead letter %d is for change %d", i, d.Event.Change.ModSeq)
			}
		}
	})
}

// TestStopWithBacklog stops a node with a slow listener and many events. The node does not wait
// until all of them are handled. The next node handles the rest.
func TestStopWithBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		n := inMemory(t, nil)
		n.Options.Batch = 1
		box := inbox(t, n.Stores[0])
		var mu sync.Mutex
		handled := make(map[mailbox.ModSeq]bool)
		runners := serve(t, n, func(_ context.Context, d durable.Delivery) error {
			time.Sleep(300 * time.Millisecond)
			mu.Lock()
			defer mu.Unlock()
			handled[d.Events[0].Change.ModSeq] = true
			return nil
		})
		for range 100 {
			mustWrite(t, n.Stores[0], box)
		}
		start := time.Now()
		if err := runners[0].Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(start); d > 1500*time.Millisecond {
			t.Errorf("the node stopped after %v", d)
		}
		time.Sleep(time.Minute)
		mu.Lock()
		defer mu.Unlock()
		if len(handled) != 100 {
			t.Errorf("%d events handled, want 100", len(handled))
		}
	})
}

// TestNoGroups shows that Serve refuses a group if the store has no support for groups.
func TestNoGroups(t *testing.T) {
	r := durable.New(durable.Options{})
	defer r.Close(t.Context())
	err := r.Serve(durable.Group{Name: "g", Handle: func(context.Context, durable.Delivery) error { return nil }})
	if err == nil || !strings.Contains(err.Error(), "does not support durable groups") {
		t.Error(err)
	}
}
