package routed

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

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
	// failureGrace is how long attempts must fail before Failure reports it.
	failureGrace = 2 * time.Second
	// recordLast limits how long Close waits for the last events to be recorded.
	recordLast = 5 * time.Second
)

// A Recorder writes the events that an Upstream publishes on this node to the feed of an
// EventStore, because durable groups read a feed, and an Upstream has none. Only one node, the
// leader of a mailbox, publishes the mailbox's changes, so each change is recorded on one node.
// After a crash, the events of the last moments may be missing, unless Flush has awaited them.
//
// While the store cannot be opened or written, up to recordQueue events wait in memory.
type Recorder struct {
	open func() (EventStore, error)
	next mailstore.Publish
	log  zerolog.Logger
	stop chan struct{} // closed by Close
	done chan struct{} // closed when run has ended
	busy chan struct{} // holds a value while a call of record works

	mu      sync.Mutex
	store   EventStore // nil until open has succeeded
	openErr error      // of the last call of open
	queue   []mailbox.Event
	lost    int                     // dropped events, for which all groups must still be rebuilt
	leases  map[string]leaseRequest // the failed ones, by group
	wake    chan struct{}           // holds a value if there is work
	hurry   chan struct{}           // holds a value if Flush waits

	added    int           // number of all events so far; those that are not in queue are recorded or dropped
	failure  error         // of the last attempt to record events
	progress chan struct{} // closed and replaced after each attempt

	firstFailure, lastFailure time.Time // of the attempts since the last success
}

// A leaseRequest has the arguments of a call of LeaseGroup.
type leaseRequest struct {
	holder string
	ttl    time.Duration
}

// NewRecorder returns a Recorder that records events in the store that open returns, and passes them
// on to next. It calls open at once, and then repeatedly until it succeeds. The caller must either
// close the Recorder or pass it to SetRecorder.
func NewRecorder(open func() (EventStore, error), next mailstore.Publish, log zerolog.Logger) *Recorder {
	r := &Recorder{
		open:     open,
		leases:   make(map[string]leaseRequest),
		next:     next,
		log:      log,
		stop:     make(chan struct{}),
		done:     make(chan struct{}),
		busy:     make(chan struct{}, 1),
		wake:     make(chan struct{}, 1),
		hurry:    make(chan struct{}, 1),
		progress: make(chan struct{}),
	}
	r.openStore()
	go r.run()
	return r
}

// openStore opens the store, unless it is open. Only NewRecorder and run call it.
func (r *Recorder) openStore() {
	_, err := r.openedStore()
	if err == nil {
		return
	}
	store, err := r.open()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.openErr = err
	if err == nil {
		r.store = store
	}
}

// openedStore returns the store, or the reason why it is not open.
func (r *Recorder) openedStore() (EventStore, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.store == nil {
		return nil, &mailbox.Error{Kind: mailbox.Unavailable, Op: "open event queue", Err: r.openErr}
	}
	return r.store, nil
}

// Groups returns the durable groups and the feed of the Recorder's store.
func (r *Recorder) Groups() mailstore.Groups { return recorded{r} }

// Failure returns the last error, if recording has failed repeatedly and has not worked since.
func (r *Recorder) Failure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lastFailure.Sub(r.firstFailure) < failureGrace {
		return nil
	}
	return r.failure
}

// repeatLease makes the Recorder ask for a group's lease before it records further events.
func (r *Recorder) repeatLease(group string, request leaseRequest) {
	r.mu.Lock()
	r.leases[group] = request
	r.mu.Unlock()
	pause.Wake(r.wake)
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
		r.lost += len(r.queue) + len(events)
		r.queue = nil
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
	for r.added-len(r.queue) < goal && r.failure == nil && ctx.Err() == nil {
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
		if err == nil && failed {
			r.log.Info().Msg("changes of mailboxes on backends are recorded again")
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
			r.openStore()
		case <-r.stop:
			r.recordAtStop()
			return
		}
	}
}

// recordAtStop makes the last attempt, and logs how many events are lost.
func (r *Recorder) recordAtStop() {
	ctx, cancel := context.WithTimeout(context.Background(), recordLast)
	defer cancel()
	err := r.record(ctx)
	r.mu.Lock()
	missed := len(r.queue) + r.lost
	r.mu.Unlock()
	if err != nil && missed > 0 {
		r.log.Error().Err(err).Int("events", missed).
			Msg("the last changes of mailboxes on backends are not recorded: durable groups will miss them")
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
		recorded, err := r.recordOldest(ctx)
		r.noteAttempt(err)
		if err != nil || recorded == 0 {
			return err
		}
	}
}

// recordOldest records the oldest waiting events, and returns their number.
func (r *Recorder) recordOldest(ctx context.Context) (int, error) {
	store, err := r.openedStore()
	if err != nil {
		return 0, err
	}
	r.mu.Lock()
	batch := r.queue[:min(len(r.queue), recordBatch)]
	lost := r.lost
	leases := maps.Clone(r.leases)
	r.mu.Unlock()

	for group, request := range leases {
		_, err := store.LeaseGroup(ctx, group, request.holder, request.ttl)
		if err != nil {
			return 0, err
		}
		r.mu.Lock()
		delete(r.leases, group)
		r.mu.Unlock()
	}
	if lost > 0 {
		err := r.rebuild(ctx, store, lost)
		if err != nil {
			return 0, err
		}
	}
	if len(batch) == 0 {
		return 0, nil
	}
	err = store.RecordEvents(ctx, batch)
	if err != nil {
		return 0, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lost == 0 { // otherwise Record has dropped this batch
		r.queue = r.queue[len(batch):]
	}
	return len(batch), nil
}

// noteAttempt keeps the outcome of an attempt for Failure and Flush.
func (r *Recorder) noteAttempt(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastFailure = time.Now()
	if r.failure == nil {
		r.firstFailure = r.lastFailure
	}
	r.failure = err
	close(r.progress)
	r.progress = make(chan struct{})
}

// rebuild marks all durable groups as incomplete, because they have missed this number of events.
func (r *Recorder) rebuild(ctx context.Context, store EventStore, lost int) error {
	groups, err := store.GroupList(ctx)
	if err != nil {
		return err
	}
	for _, g := range groups {
		err := store.ChangeGroup(ctx, g.Name, mailstore.GroupChange{Rebuild: new(true)})
		if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
			return err
		}
	}
	if len(groups) > 0 {
		r.log.Error().Int("events", lost).
			Msg("too many changes of mailboxes on backends waited to be recorded: durable groups have missed some and must be rebuilt")
	}
	r.mu.Lock()
	r.lost -= lost
	r.mu.Unlock()
	return nil
}

// Close records the waiting events and closes the store.
func (r *Recorder) Close() error {
	close(r.stop)
	<-r.done
	if r.store == nil { // only run changes it
		return nil
	}
	return r.store.Close()
}
