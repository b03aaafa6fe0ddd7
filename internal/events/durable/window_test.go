package durable

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestWindow compares a window with a plain list of all events, over random histories of readings,
// deliveries and results. Here a Cursor is the number of events before it.
func TestWindow(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &model{window: newWindow("g", "0", 4, 3)}
		t.Repeat(map[string]func(*rapid.T){"read": m.read, "next": m.next, "done": m.finish, "": m.check})
	})
}

// A model knows the state of each event ever read.
type model struct {
	window window
	events []modelEvent
	queues []*modelQueue
	ends   []int // of the pages
}

type modelEvent struct {
	mailbox.Event
	tried, failed int
	done          bool
}

// A modelQueue has the indexes of the events that are being handled.
type modelQueue struct {
	*queue
	running []int
}

func (m *model) read(t *rapid.T) {
	var page []mailbox.Event
	for range rapid.IntRange(0, 6).Draw(t, "events") {
		e := mailbox.Event{Mailbox: mailbox.ID{byte(rapid.IntRange(0, 2).Draw(t, "mailbox"))}, Name: fmt.Sprint(len(m.events))}
		page = append(page, e)
		m.events = append(m.events, modelEvent{Event: e})
	}
	m.ends = append(m.ends, len(m.events))
	for _, q := range m.window.add(page, mailstore.Cursor(fmt.Sprint(len(m.events)))) {
		m.queues = append(m.queues, &modelQueue{queue: q})
	}
}

// choose returns a random queue, or nil if there is none. If running is true, it chooses among the
// queues with events being handled, otherwise among the others.
func (m *model) choose(t *rapid.T, running bool) *modelQueue {
	var list []*modelQueue
	for _, q := range m.queues {
		if running == (q.running != nil) {
			list = append(list, q)
		}
	}
	if len(list) == 0 {
		return nil
	}
	return rapid.SampledFrom(list).Draw(t, "queue")
}

func (m *model) next(t *rapid.T) {
	q := m.choose(t, false)
	if q == nil {
		return
	}
	list, attempt, _ := m.window.next(q.queue)
	var open []int // all events of the mailbox that are to be handled
	for i, e := range m.events {
		if !e.done && ownerOf(&e.Event) == q.owner {
			open = append(open, i)
		}
	}
	if len(list) == 0 {
		if len(open) > 0 {
			t.Fatalf("%d events were forgotten", len(open))
		}
		m.queues = slices.DeleteFunc(m.queues, func(other *modelQueue) bool { return other == q })
		return
	}
	q.running = open[:len(list)]
	if first := m.events[open[0]]; attempt != first.tried+1 || len(list) > m.window.batch {
		t.Fatalf("attempt %d after %d, %d events", attempt, first.tried, len(list))
	}
	for i, e := range list {
		want := m.events[open[i]]
		if e.Name != want.Name || want.tried > 0 && len(list) > 1 {
			t.Fatalf("event %s of %d, want %s, which failed %d times", e.Name, len(list), want.Name, want.tried)
		}
	}
}

func (m *model) finish(t *rapid.T) {
	q := m.choose(t, true)
	if q == nil {
		return
	}
	err := rapid.SampledFrom([]error{nil, nil, errors.New("no"), &mailbox.Error{Kind: mailbox.Unavailable}}).Draw(t, "result")
	again := m.window.done(q.queue, err, time.Time{}) > 0
	for _, i := range q.running {
		e := &m.events[i]
		if err != nil {
			e.tried++
		}
		if err != nil && mailbox.KindOf(err) != mailbox.Unavailable {
			e.failed++
		}
		e.done = err == nil || len(q.running) == 1 && e.failed >= m.window.attempts
		if again == e.done {
			t.Fatalf("event %d will be repeated: %t", i, again)
		}
	}
	q.running = nil
}

func (m *model) check(t *rapid.T) {
	first, open := len(m.events), 0
	for i, e := range slices.Backward(m.events) {
		if !e.done {
			first = i
			open++
		}
	}
	pages := m.window.pages.Len()
	want := 0 // the last end of a page before the first open event
	for _, end := range m.ends {
		if end <= first {
			want = end
		}
	}
	if cursor := string(m.window.cursor); cursor != fmt.Sprint(want) || pages > open {
		t.Fatalf("cursor %s, want %d; %d pages for %d events", cursor, want, pages, open)
	}
}
