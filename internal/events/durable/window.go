package durable

import (
	"container/list"
	"errors"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A window holds the events of a group that were read but not handled yet, and the progress that is
// not recorded yet. It has no lock and does no I/O.
//
// Invariant: all events before cursor are handled or dead letters. The oldest page has at least one
// event that is neither.
type window struct {
	group           string
	batch, attempts int

	queues         map[owner]*queue
	pages          list.List        // of *page, the oldest first
	cursor         mailstore.Cursor // all events before it are handled or dead letters
	recordedCursor mailstore.Cursor
	dead           []mailstore.DeadLetter // new or failed again; not recorded in the store yet
	resolved       []int64                // IDs of dead letters that are now handled; not recorded yet
	redelivering   int                    // dead letters taken from the store, with no result recorded yet
}

// An owner is the mailbox of an event, or its account if the event concerns no existing mailbox.
type owner struct {
	account bool
	id      [16]byte
}

func ownerOf(e *mailbox.Event) owner {
	if e.Mailbox.IsZero() {
		return owner{true, e.Account}
	}
	return owner{false, e.Mailbox}
}

// A queue has the events of one owner, in their order. After its last event, the method window.next
// removes it from window.queues.
type queue struct {
	owner   owner
	items   []item
	running int // number of items being handled, from the first one on
}

// An item is one event in a queue.
type item struct {
	event  mailbox.Event
	tried  int                   // deliveries that failed
	failed int                   // failed deliveries that count, see Group.Handle
	page   *page                 // nil for a dead letter
	letter *mailstore.DeadLetter // the dead letter that is delivered again, or nil
}

// A page is the result of one reading of the feed. It is removed when all its events are handled or
// dead letters, so there are never more pages than events in the window.
type page struct {
	cursor mailstore.Cursor // after its events, and after later pages that are handled already
	open   int
	place  *list.Element // in window.pages
}

func newWindow(group string, cursor mailstore.Cursor, batch, attempts int) window {
	return window{
		group:          group,
		batch:          batch,
		attempts:       attempts,
		cursor:         cursor,
		recordedCursor: cursor,
		queues:         make(map[owner]*queue),
	}
}

// add adds the events of one reading and the cursor after them. It returns the new queues.
func (w *window) add(events []mailbox.Event, cursor mailstore.Cursor) (added []*queue) {
	p := &page{cursor: cursor, open: len(events)}
	p.place = w.pages.PushBack(p)
	for _, e := range events {
		if q := w.push(item{event: e, page: p}); q != nil {
			added = append(added, q)
		}
	}
	w.settle(p)
	return added
}

// redeliver adds a dead letter. If this creates a new queue, redeliver returns it, otherwise nil.
func (w *window) redeliver(d mailstore.DeadLetter) *queue {
	w.redelivering++
	return w.push(item{event: d.Event, letter: &d})
}

func (w *window) push(it item) (added *queue) {
	o := ownerOf(&it.event)
	q := w.queues[o]
	if q == nil {
		q = &queue{owner: o}
		w.queues[o], added = q, q
	}
	q.items = append(q.items, it)
	return added
}

// settle removes a page if all its events are handled or dead letters.
func (w *window) settle(p *page) {
	if p.open > 0 {
		return
	}
	if prev := p.place.Prev(); prev != nil {
		prev.Value.(*page).cursor = p.cursor
	} else {
		w.cursor = p.cursor
	}
	w.pages.Remove(p.place)
}

// next returns the next events of a queue for one call of the listener. If the queue is empty, next
// removes it and returns no events. Events of a failed call are returned one by one from then on.
// So an event does not make others fail, and a listener that accepts only a few events at a time
// still makes progress. Dead letters are returned one by one, too.
func (w *window) next(q *queue) (events []mailbox.Event, attempt int, redelivered bool) {
	if len(q.items) == 0 {
		delete(w.queues, q.owner)
		return nil, 0, false
	}
	first := &q.items[0]
	q.running = 1
	if first.fresh() {
		for q.running < min(len(q.items), w.batch) && q.items[q.running].fresh() {
			q.running++
		}
	}
	events = make([]mailbox.Event, q.running)
	for i := range events {
		events[i] = q.items[i].event
	}
	return events, first.tried + 1, first.letter != nil
}

func (it *item) fresh() bool { return it.tried == 0 && it.letter == nil }

// done handles the result of the call for the events that next returned. If the events must be
// delivered again, done returns the number of deliveries so far. Otherwise it removes the events
// from the queue and returns 0. A redelivered dead letter is removed after one call, even if the
// call fails.
func (w *window) done(q *queue, err error, now time.Time) (tried int) {
	items := q.items[:q.running]
	if err != nil {
		for i := range items {
			items[i].tried++
			if counts(err) {
				items[i].failed++
			}
		}
		it := &items[0]
		if len(items) > 1 || it.letter == nil && it.failed < w.attempts {
			return it.tried
		}
		w.bury(it, err, now)
	}
	for i := range items {
		it := &items[i]
		if it.letter != nil {
			if err == nil {
				w.resolved = append(w.resolved, it.letter.ID)
			}
			continue
		}
		it.page.open--
		w.settle(it.page)
	}
	clear(items) // for the garbage collector
	q.items = q.items[q.running:]
	return 0
}

// counts reports whether an event may be the cause of a failure. Only such failures count as
// attempts.
func counts(err error) bool {
	return mailbox.KindOf(err) != mailbox.Unavailable && !errors.Is(err, ErrPause)
}

// maxError is the largest number of bytes of an error in a dead letter.
const maxError = 2000

// bury turns an event into a dead letter.
func (w *window) bury(it *item, err error, now time.Time) {
	text := err.Error()
	text = strings.ReplaceAll(strings.ToValidUTF8(text[:min(len(text), maxError)], ""), "\x00", "") // PostgreSQL's text has no NUL
	d := mailstore.DeadLetter{Group: w.group, At: now, Event: it.event, Attempts: it.tried, Error: text}
	if it.letter != nil {
		d.ID = it.letter.ID
		d.Attempts += it.letter.Attempts
	}
	w.dead = append(w.dead, d)
}

// progress returns the work that is not recorded yet. It returns false if there is none.
func (w *window) progress() (p mailstore.Progress, ok bool) {
	if w.cursor != w.recordedCursor {
		p.Cursor = w.cursor
	}
	p.Dead, p.Resolved = w.dead, w.resolved
	return p, p.Cursor != "" || len(p.Dead) > 0 || len(p.Resolved) > 0
}

// recorded is called after the store has recorded p, which the method progress returned. It returns
// the number of new dead letters in p.
func (w *window) recorded(p mailstore.Progress) (buried int) {
	if p.Cursor != "" {
		w.recordedCursor = p.Cursor
	}
	for _, d := range p.Dead {
		if d.ID == 0 {
			buried++
		} else {
			w.redelivering--
		}
	}
	w.redelivering -= len(p.Resolved)
	w.dead, w.resolved = w.dead[len(p.Dead):], w.resolved[len(p.Resolved):]
	return buried
}
