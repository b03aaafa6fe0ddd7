package routed_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/mailstore/routed"
	"github.com/starling-mail/starling/mailbox"
)

// An eventStore records events in memory.
type eventStore struct {
	mailstore.Groups
	mu     sync.Mutex
	down   error
	names  []string
	closed bool
	delay  time.Duration // of each transaction
}

func (s *eventStore) RecordEvents(_ context.Context, events []mailbox.Event) error {
	time.Sleep(s.delay)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down != nil {
		return s.down
	}
	for _, e := range events {
		s.names = append(s.names, e.Name)
	}
	return nil
}

func (s *eventStore) open() (routed.EventStore, error) { return s, nil }

func (s *eventStore) set(down error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = down
}

func (s *eventStore) Close() error {
	s.closed = true
	return nil
}

// TestRecorder checks that backend events are recorded for durable groups in the right order, and
// that none is lost if recording fails for a moment. If too many events wait, some are dropped, and
// the groups must be rebuilt.
func TestRecorder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local := memory.New(memory.Options{}).Open(memory.Node{})
		kept := &eventStore{Groups: memory.New(memory.Options{}).Open(memory.Node{})}
		var published, want []string
		r := routed.NewRecorder(kept.open, func(events []mailbox.Event) { published = append(published, events[0].Name) }, zerolog.Nop())
		s := routed.New(local, &far{Store: mailstore.Empty{}})
		s.SetRecorder(r)
		sources := s.GroupSources()
		if len(sources) != 2 || sources[0].Name != "" || sources[1].Name != routed.UpstreamSource {
			t.Fatalf("sources %+v", sources)
		}
		l, err := sources[1].LeaseGroup(t.Context(), "index", "a", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		publish := func(n int) {
			for range n {
				name := fmt.Sprint(len(published))
				r.Publish([]mailbox.Event{{Name: name}})
				want = append(want, name)
			}
		}
		check := func(when string, rebuild bool) {
			t.Helper()
			synctest.Wait()
			kept.mu.Lock()
			defer kept.mu.Unlock()
			if !slices.Equal(kept.names, want) {
				t.Errorf("%s: %d events are recorded, want %d", when, len(kept.names), len(want))
			}
			if l, err = sources[1].LeaseGroup(t.Context(), "index", "a", time.Hour); err != nil || l.Rebuild != rebuild {
				t.Errorf("%s: lease %+v, %v", when, l, err)
			}
			if err := sources[1].AdvanceGroup(t.Context(), l, mailstore.Progress{Rebuilt: true}); err != nil {
				t.Error(err)
			}
		}
		publish(1200)
		time.Sleep(time.Second) // events gather before they are recorded
		check("at first", true) // a new group must be rebuilt first
		kept.set(errors.New("disk failed"))
		publish(3)
		synctest.Wait()
		kept.set(nil)
		time.Sleep(2 * time.Second)
		check("after a failure", false)

		kept.set(errors.New("disk failed"))
		before := len(want)
		publish(10_001)
		publish(2)
		want = append(want[:before], want[len(want)-2:]...)
		kept.set(nil)
		time.Sleep(2 * time.Second)
		check("after too many events", true)

		// A group may read the feed as soon as the bus tells it of an event. The feed must have the
		// event then.
		publish(1)
		if _, _, err := sources[1].ReadFeed(t.Context(), l.Cursor, 10); err != nil || !slices.Equal(kept.names, want) {
			t.Errorf("when the feed is read, %d events are recorded, want %d; %v", len(kept.names), len(want), err)
		}

		publish(5)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(kept.names, want) || !kept.closed {
			t.Errorf("after Close: %d events are recorded, want %d", len(kept.names), len(want))
		}
	})
}

// A stopping node reads the backlogs just after its last events.
func TestGroupListRecordsWaitingEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local := memory.New(memory.Options{}).Open(memory.Node{})
		kept := &eventStore{Groups: local}
		r := routed.NewRecorder(kept.open, nil, zerolog.Nop())
		defer r.Close()
		s := routed.New(local, &far{Store: mailstore.Empty{}})
		s.SetRecorder(r)
		synctest.Wait()

		r.Record([]mailbox.Event{{Name: "last"}})
		_, err := s.GroupSources()[1].GroupList(t.Context())
		if err != nil || len(kept.names) != 1 {
			t.Errorf("got the recorded events %q and %v, want one", kept.names, err)
		}
	})
}

// TestFlush: a caller waits for the disk, but neither for further events nor beyond its own limit.
func TestFlush(t *testing.T) {
	for name, c := range map[string]struct {
		delay, took time.Duration
		down        error
		recorded    int
	}{
		"healthy": {delay: time.Millisecond, took: time.Millisecond, recorded: 1},
		"slow":    {delay: 3 * time.Second, took: time.Second},
		"failing": {down: errors.New("the disk is full")},
	} {
		synctest.Test(t, func(t *testing.T) {
			store := &eventStore{delay: c.delay, down: c.down}
			r := routed.NewRecorder(store.open, nil, zerolog.Nop())
			defer r.Close()
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			began := time.Now()
			r.Record([]mailbox.Event{{Name: "delivery"}})
			r.Flush(ctx)
			store.mu.Lock()
			defer store.mu.Unlock()
			if time.Since(began) != c.took || len(store.names) != c.recorded {
				t.Errorf("%s: after %v, recorded are %q", name, time.Since(began), store.names)
			}
		})
	}
}
