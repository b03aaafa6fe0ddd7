package durable

import (
	"errors"
	"maps"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestProgress shows that the store learns the result of each delivery once, although deliveries end
// while progress is being written, and writes fail. After a crash at any moment, each failed event is
// a dead letter or lies after the cursor.
func TestProgress(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &progressModel{
			window:  newWindow("g", "0", 1, 1),
			failed:  make(map[int64]bool),
			letters: make(map[int64]bool),
		}
		t.Repeat(map[string]func(*rapid.T){
			"deliver":     m.deliver,
			"redeliver":   m.redeliver,
			"begin write": m.beginWrite,
			"end write":   m.endWrite,
			"fail write":  func(*rapid.T) { m.writing = nil },
			"":            m.check,
		})

		m.endWrite(t)
		m.beginWrite(t)
		m.endWrite(t)
		if !maps.Equal(m.letters, m.failed) {
			t.Fatalf("dead letters %v, want %v", m.letters, m.failed)
		}
		if m.cursor != m.events {
			t.Fatalf("cursor %d, want %d", m.cursor, m.events)
		}
		if m.places != 0 || m.window.redelivering != 0 {
			t.Fatalf("%d places are taken and %d redeliveries are open, want none", m.places, m.window.redelivering)
		}
	})
}

// A progressModel is a window with its store. Events are numbered from 1. The number is also the
// event's name, the cursor after it, and the ID of its dead letter.
type progressModel struct {
	window  window
	events  int64
	failed  map[int64]bool      // events whose latest delivery has failed
	places  int                 // that new dead letters take in the window
	writing *mailstore.Progress // on its way to the store

	// The state of the store.
	cursor  int64
	letters map[int64]bool
}

func numberedEvent(n int64) mailbox.Event { return mailbox.Event{Name: strconv.FormatInt(n, 10)} }

func numberIn(t *rapid.T, text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func (m *progressModel) deliver(t *rapid.T) {
	m.events++
	e := numberedEvent(m.events)
	queues := m.window.add([]mailbox.Event{e}, mailstore.Cursor(e.Name))
	m.handle(t, queues[0], m.events)
	if m.failed[m.events] {
		m.places++
	}
}

// redeliver delivers all dead letters of the store again, unless earlier results are not recorded yet.
func (m *progressModel) redeliver(t *rapid.T) {
	if m.window.redelivering > 0 {
		return
	}
	for n := range m.events + 1 {
		if m.letters[n] {
			m.handle(t, m.window.redeliver(mailstore.DeadLetter{ID: n, Event: numberedEvent(n)}), n)
		}
	}
}

// handle lets the delivery of event n, which is alone in q, succeed or fail.
func (m *progressModel) handle(t *rapid.T, q *queue, n int64) {
	var err error
	delete(m.failed, n)
	if rapid.Bool().Draw(t, "fails") {
		err = errors.New("no")
		m.failed[n] = true
	}
	m.window.next(q)
	m.window.done(q, err, time.Time{})
	m.window.next(q) // removes the empty queue
}

func (m *progressModel) beginWrite(*rapid.T) {
	if p, ok := m.window.progress(); ok && m.writing == nil {
		m.writing = &p
	}
}

func (m *progressModel) endWrite(t *rapid.T) {
	p := m.writing
	if p == nil {
		return
	}
	m.writing = nil
	if p.Cursor != "" {
		m.cursor = numberIn(t, string(p.Cursor))
	}
	for _, d := range p.Dead {
		n := numberIn(t, d.Event.Name)
		if d.ID == 0 && m.letters[n] {
			t.Fatalf("event %d gets a second dead letter", n)
		}
		m.letters[n] = true
	}
	for _, n := range p.Resolved {
		delete(m.letters, n)
	}
	m.places -= m.window.recorded(*p)
}

func (m *progressModel) check(t *rapid.T) {
	for n := range m.cursor + 1 {
		if m.failed[n] && !m.letters[n] {
			t.Fatalf("event %d has failed and is no dead letter, but the cursor is %d", n, m.cursor)
		}
	}
}
