package routed

import (
	"context"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// UpstreamSource is the name of the source from which durable groups read the events of backend
// accounts. Each node has its own source of this name, because a node can read the mail of a
// backend user only while the user is logged in on this node.
const UpstreamSource = "upstream"

// GroupSources implements mailstore.Events. It returns the sources of the local store and, if
// SetRecorder was called, UpstreamSource.
func (s *Store) GroupSources() []mailstore.GroupSource {
	list := s.Served.GroupSources()
	if s.recorder != nil {
		list = append(list, mailstore.GroupSource{Name: UpstreamSource, Groups: recorded{s.recorder.to, s.recorder}})
	}
	return list
}

// recorded gives access to the durable groups and the feed in a Recorder's store.
type recorded struct {
	mailstore.Groups
	r *Recorder
}

// ReadFeed implements mailstore.Feed. A group reads the feed as soon as the bus tells it of an
// event. So ReadFeed first records the events that still wait in the Recorder.
func (g recorded) ReadFeed(ctx context.Context, after mailstore.Cursor, limit int) ([]mailbox.Event, mailstore.Cursor, error) {
	_ = g.r.record(ctx) // the method run logs the error and tries again
	return g.Groups.ReadFeed(ctx, after, limit)
}

// GroupList implements mailstore.Groups. It records the waiting events too, so that a stopping node
// finds them in the backlogs.
func (g recorded) GroupList(ctx context.Context) ([]mailstore.Group, error) {
	_ = g.r.record(ctx) // the method run logs the error and tries again
	return g.Groups.GroupList(ctx)
}

// SetRecorder sets the Recorder that receives the events of the backend store. It must be called
// before any other method. Close also closes the Recorder.
func (s *Store) SetRecorder(r *Recorder) { s.recorder = r }

// An EventStore can add events of other stores to its feed. It is implemented by
// internal/mailstore/sqlite.
type EventStore interface {
	mailstore.Groups
	// RecordEvents adds events to the feed if the store has durable groups. It does not publish
	// them.
	RecordEvents(ctx context.Context, events []mailbox.Event) error
	Close() error
}

const (
	// recordQueue is the number of events that may wait to be recorded.
	recordQueue = 10_000
	// recordBatch is the number of events recorded in one transaction.
	recordBatch = 500
	// recordGather is the time in which events gather for one transaction. A transaction for each
	// event would take a sixth of the CPU time of a STORE.
	recordGather = 20 * time.Millisecond
	// recordAgain is the pause before the next attempt after an error.
	recordAgain = time.Second
	// recordLast limits how long Close waits for the last events to be recorded.
	recordLast = 5 * time.Second
)

// A Recorder writes the events that an Upstream publishes on this node to the feed of an
// EventStore, because durable groups read a feed, and an Upstream has none. Only one node, the
// leader of a mailbox, publishes the mailbox's changes, so each change is recorded on one node.
// After a crash, the events of the last moments may be missing, unless Flush has awaited them.
type Recorder struct {
	to   EventStore
	next mailstore.Publish
	log  zerolog.Logger
	stop chan struct{} // closed by Close
	done chan struct{} // closed when run has ended
	busy chan struct{} // holds a value while a call of record works

	mu    sync.Mutex
	queue []mailbox.Event
	lost  bool          // events were dropped, so all groups must be rebuilt
	wake  chan struct{} // holds a value if there is work
	hurry chan struct{} // holds a value if Flush waits

	added    int           // number of all events so far; those that are not in queue are recorded or dropped
	failing  bool          // the last attempt to record events has failed
	progress chan struct{} // closed and replaced after each attempt
}

// NewRecorder returns a Recorder that records events in store, and passes them on to next. The
// caller must either close the Recorder or pass it to SetRecorder.
func NewRecorder(store EventStore, next mailstore.Publish, log zerolog.Logger) *Recorder {
	r := &Recorder{
		to:       store,
		next:     next,
		log:      log,
		stop:     make(chan struct{}),
		done:     make(chan struct{}),
		busy:     make(chan struct{}, 1),
		wake:     make(chan struct{}, 1),
		hurry:    make(chan struct{}, 1),
		progress: make(chan struct{}),
	}
	go r.run()
	return r
}

// Publish passes events on to r.next immediately. They are recorded later, so Publish never waits
// for the disk.
func (r *Recorder) Publish(events []mailbox.Event) {
	r.Record(events)
	r.next(events)
}

// Record is Publish without passing the events on.
func (r *Recorder) Record(events []mailbox.Event) {
	r.mu.Lock()
	r.added += len(events)
	if len(r.queue)+len(events) > recordQueue {
		r.queue, r.lost = nil, true
	} else {
		r.queue = append(r.queue, events...)
	}
	r.mu.Unlock()
	pause.Wake(r.wake)
}

// Flush waits until all events so far are recorded, or ctx ends. It does not wait for a store that
// fails. Concurrent calls share a transaction.
func (r *Recorder) Flush(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	goal := r.added
	for r.added-len(r.queue) < goal && !r.failing && ctx.Err() == nil {
		progress := r.progress
		r.mu.Unlock()
		pause.Wake(r.hurry)
		select {
		case <-progress:
		case <-ctx.Done():
		}
		r.mu.Lock()
	}
}

// run records events until Close.
func (r *Recorder) run() {
	defer close(r.done)
	failed := false
	for {
		err := r.record(context.Background())
		if err != nil && !failed {
			r.log.Error().Err(err).Msg("cannot record changes of mailboxes on backends for durable groups; trying again")
		}
		failed = err != nil
		wake := r.wake
		var again <-chan time.Time
		if failed { // new events must not shorten the pause
			wake = nil
			again = time.After(recordAgain)
		}
		select {
		case <-wake:
			select {
			case <-time.After(recordGather):
			case <-r.hurry:
			}
		case <-again:
		case <-r.stop:
			ctx, cancel := context.WithTimeout(context.Background(), recordLast)
			defer cancel()
			if err := r.record(ctx); err != nil {
				r.log.Error().Err(err).Msg("the last changes of mailboxes on backends are not recorded: durable groups will miss them")
			}
			return
		}
	}
}

// record records all waiting events. After an error, the events that were not recorded wait for the
// next call.
func (r *Recorder) record(ctx context.Context) error {
	select {
	case r.busy <- struct{}{}:
		defer func() { <-r.busy }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		r.mu.Lock()
		batch, lost := r.queue[:min(len(r.queue), recordBatch)], r.lost
		r.lost = false
		r.mu.Unlock()
		if lost {
			if err := r.rebuild(ctx); err != nil {
				r.mu.Lock()
				r.lost = true
				r.mu.Unlock()
				return err
			}
		}
		if len(batch) == 0 {
			return nil
		}
		err := r.to.RecordEvents(ctx, batch)
		r.mu.Lock()
		if err == nil && !r.lost { // otherwise Publish has dropped this batch
			r.queue = r.queue[len(batch):]
		}
		r.failing = err != nil
		close(r.progress)
		r.progress = make(chan struct{})
		r.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// rebuild marks all durable groups as incomplete, so that they are rebuilt from the store.
func (r *Recorder) rebuild(ctx context.Context) error {
	groups, err := r.to.GroupList(ctx)
	if err != nil {
		return err
	}
	if len(groups) > 0 {
		r.log.Error().
			Msg("too many changes of mailboxes on backends waited to be recorded: durable groups have missed some and must be rebuilt")
	}
	for _, g := range groups {
		err := r.to.ChangeGroup(ctx, g.Name, mailstore.GroupChange{Rebuild: new(true)})
		if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
			return err
		}
	}
	return nil
}

// Close records the waiting events and closes the store.
func (r *Recorder) Close() error {
	close(r.stop)
	<-r.done
	return r.to.Close()
}
