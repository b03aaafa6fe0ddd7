package durable_test

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// lines are the lines of a log. Any goroutine may write them.
type lines struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lines) text() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// TestMissedForGood pauses a group until the feed has dropped some of its events. The group then
// continues with the remaining events, and the log says that events were missed.
func TestMissedForGood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var log lines
		const retention = time.Hour
		s := memory.New(memory.Options{FeedRetention: retention, GroupRetention: retention}).Open(memory.Node{})
		box := inbox(t, s)
		r := durable.New(durable.Options{Sources: s.GroupSources(), Node: "a", Log: zerolog.New(&log)})
		defer r.Close(t.Context())
		var handled []mailbox.ModSeq
		if err := r.Serve(durable.Group{Name: "g", Handle: func(_ context.Context, d durable.Delivery) error {
			for _, e := range d.Events {
				handled = append(handled, e.Change.ModSeq)
			}
			return nil
		}}); err != nil {
			t.Fatal(err)
		}
		pause := func(yes bool) {
			t.Helper()
			if err := s.ChangeGroup(t.Context(), "g", mailstore.GroupChange{Paused: &yes}); err != nil {
				t.Fatal(err)
			}
			synctest.Sleep(time.Minute)
		}
		const missed = "missed events for good"
		time.Sleep(time.Minute)
		mustWrite(t, s, box)
		pause(true)
		pause(false)
		if text := log.text(); strings.Contains(text, missed) {
			t.Errorf("nothing was missed: %s", text)
		}
		pause(true)
		mustWrite(t, s, box)
		time.Sleep(2 * retention)
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
		mustWrite(t, s, box)
		pause(false)
		if text := log.text(); strings.Count(text, missed) != 1 || len(handled) != 2 {
			t.Errorf("%d events handled, want 2; %s", len(handled), text)
		}
	})
}

// stuck is a source that cannot change groups while its database is unavailable.
type stuck struct {
	mailstore.Groups
	away atomic.Bool
}

func (s *stuck) ChangeGroup(ctx context.Context, name string, c mailstore.GroupChange) error {
	if s.away.Load() {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "test"}
	}
	return s.Groups.ChangeGroup(ctx, name, c)
}

// TestPauseWithoutDatabase: a listener pauses its group while a database is unavailable, either the
// database of the event or another one. The events wait, and none becomes a dead letter.
func TestPauseWithoutDatabase(t *testing.T) {
	for name, own := range map[string]bool{"own": true, "other": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				s := memory.New(memory.Options{}).Open(memory.Node{})
				box := inbox(t, s)
				one, two := &stuck{Groups: s}, &stuck{Groups: memory.New(memory.Options{}).Open(memory.Node{})}
				r := durable.New(durable.Options{Sources: []mailstore.GroupSource{{Name: "two", Groups: two}, {Name: "one", Groups: one}}, Node: "a"})
				defer r.Close(t.Context())
				if err := r.Serve(durable.Group{Name: "g", Handle: func(context.Context, durable.Delivery) error { return durable.ErrPause }}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				one.away.Store(own)
				two.away.Store(!own)
				mustWrite(t, s, box)
				time.Sleep(time.Hour)
				one.away.Store(false)
				time.Sleep(time.Hour)
				if list, err := s.GroupList(t.Context()); err != nil || !list[0].Paused || list[0].Dead != 0 || list[0].Behind != 1 {
					t.Errorf("%+v, %v", list, err)
				}
			})
		})
	}
}
