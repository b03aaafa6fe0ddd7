package durable_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/mailbox"
)

// benchStore opens an embedded store with 16 mailboxes.
func benchStore(b *testing.B) (s mailstore.Store, bus *eventbus.Bus, boxes []mailbox.ID) {
	bus = eventbus.New(eventbus.Options{})
	s, err := sqlite.Open(b.Context(), sqlite.Options{Dir: b.TempDir(), Publish: bus.Publish})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { s.Close() })
	var more []mailstore.NewMailbox
	for i := range 15 {
		more = append(more, mailstore.NewMailbox{Name: fmt.Sprint(i)})
	}
	u, err := s.AddUser(b.Context(), mailbox.User{Name: "ada"}, more)
	if err != nil {
		b.Fatal(err)
	}
	list, err := s.List(b.Context(), u.Account)
	if err != nil {
		b.Fatal(err)
	}
	for _, info := range list {
		boxes = append(boxes, info.ID)
	}
	return s, bus, boxes
}

// benchGroup serves a group. For each delivery it calls handled(n) with the number of events. When
// the returned channel is closed, the group gets all later events.
func benchGroup(b *testing.B, s mailstore.Store, bus *eventbus.Bus, handled func(n int)) (r *durable.Runner, begun chan struct{}) {
	begun = make(chan struct{})
	r = durable.New(durable.Options{Sources: s.GroupSources(), Node: "bench", Bus: bus})
	err := r.Serve(durable.Group{
		Name: "bench",
		Handle: func(_ context.Context, d durable.Delivery) error {
			handled(len(d.Events))
			return nil
		},
		Rebuild: func(context.Context, string) error {
			close(begun)
			return nil
		},
	})
	if err != nil {
		b.Fatal(err)
	}
	return r, begun
}

// addMany adds n messages, with 16 writers.
func addMany(b *testing.B, s mailstore.Store, boxes []mailbox.ID, n int) {
	var next atomic.Int64
	var writers sync.WaitGroup
	for _, box := range boxes {
		writers.Go(func() {
			for next.Add(1) <= int64(n) {
				if _, err := write(context.Background(), s, box); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	writers.Wait()
}

// BenchmarkBacklog measures how fast a group handles events that wait in the feed.
func BenchmarkBacklog(b *testing.B) {
	s, bus, boxes := benchStore(b)
	r, begun := benchGroup(b, s, bus, func(int) {})
	<-begun
	if err := r.Close(b.Context()); err != nil { // the group stays in the store, so the feed keeps its events
		b.Fatal(err)
	}
	addMany(b, s, boxes, b.N)
	var handled atomic.Int64
	done := make(chan struct{})
	b.ResetTimer()
	r, _ = benchGroup(b, s, bus, func(n int) {
		if handled.Add(int64(n)) == int64(b.N) {
			close(done)
		}
	})
	<-done
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "events/s")
	b.StopTimer()
	r.Close(b.Context())
}

// BenchmarkAppend measures APPEND with 16 writers, with and without a group that handles its
// events.
func BenchmarkAppend(b *testing.B) {
	for _, with := range []bool{false, true} {
		b.Run(fmt.Sprintf("group=%t", with), func(b *testing.B) {
			s, bus, boxes := benchStore(b)
			var handled atomic.Int64
			if with {
				r, begun := benchGroup(b, s, bus, func(n int) { handled.Add(int64(n)) })
				defer r.Close(b.Context())
				<-begun
			}
			b.ResetTimer()
			start := time.Now()
			addMany(b, s, boxes, b.N)
			b.ReportMetric(float64(b.N)/time.Since(start).Seconds(), "appends/s")
		})
	}
}
