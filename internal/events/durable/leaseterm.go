package durable

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A leaseTerm is the time during which this node has the lease of a part.
//
// Several goroutines do its work. One reads the feed, one renews the lease, one records progress,
// and one delivers dead letters again. Each mailbox with events has another goroutine, which calls
// the listener.
type leaseTerm struct {
	*part
	lease *mailstore.Lease
	// All three contexts end with the lease:
	//
	//   - ctx is the context of handlers.
	//   - reading also ends with Runner.stopping.
	//   - calling also ends with Runner.drainOver.
	ctx, reading, calling context.Context
	end                   context.CancelCauseFunc
	rebuilding            atomic.Bool

	room       *semaphore.Weighted // free places for events in the window, and for new dead letters
	letters    *semaphore.Weighted // dead letters that may be delivered again at a time
	workers    *semaphore.Weighted // calls of the listener that may begin
	deliveries sync.WaitGroup      // goroutines of mailboxes
	progress   chan struct{}       // holds an item if there may be progress to record
	redelivery chan struct{}       // holds an item if there may be dead letters to deliver again

	mu     sync.Mutex
	window window
}

// Reasons why a term ends before the node stops.
var (
	errLost    = errors.New("the lease has passed to another node, or the group is paused")
	errExpired = errors.New("the lease could not be renewed in time")
	errMissed  = errors.New("the feed does not reach back to the last handled event: the group must be rebuilt")
	errRebuild = errors.New("a rebuild was asked for")
	errPaused  = errors.New("the listener has paused the group")
	errYielded = errors.New("the listener leaves the group to another node")
)

func newLeaseTerm(p *part, l *mailstore.Lease) *leaseTerm {
	t := &leaseTerm{
		part:       p,
		lease:      l,
		room:       semaphore.NewWeighted(int64(p.o.Queue)),
		workers:    semaphore.NewWeighted(int64(p.o.Workers)),
		letters:    semaphore.NewWeighted(maxLetters),
		progress:   make(chan struct{}, 1),
		redelivery: make(chan struct{}, 1),
	}
	t.ctx, t.end = context.WithCancelCause(p.ctx)
	return t
}

// run handles events until the lease or the Runner ends. asked is the time at which
// this node asked for the lease.
func (t *leaseTerm) run(asked time.Time) {
	t.counters.holding.Store(true)
	defer t.counters.holding.Store(false)
	t.log.Info().Int64("fence", t.lease.Fence).Msg("serving a durable group")
	defer t.end(nil)
	var stopReading, stopCalling func()
	t.reading, stopReading = context.WithCancel(t.ctx)
	defer context.AfterFunc(t.stopping, stopReading)()
	t.calling, stopCalling = context.WithCancel(t.ctx)
	defer context.AfterFunc(t.drainOver, stopCalling)()

	var inputs, others sync.WaitGroup
	handled, allHandled := context.WithCancel(t.ctx)
	defer allHandled()
	others.Go(func() { t.keep(handled, asked) })
	others.Go(func() { t.record(handled) })
	if cursor, ok := t.begin(); ok {
		t.window = newWindow(t.group.Name, cursor, cmp.Or(t.group.Batch, t.o.Batch), t.o.Attempts)
		inputs.Go(t.redeliver)
		if t.group.Lead != nil {
			inputs.Go(t.lead)
		}
		t.read(cursor)
	}
	inputs.Wait()
	t.deliveries.Wait()
	allHandled()
	others.Wait()
	t.counters.queued.Store(0)
	t.leave()
}

// lead runs Group.Lead.
func (t *leaseTerm) lead() {
	t.group.Lead(t.reading)
	if t.reading.Err() == nil {
		t.end(errYielded)
	}
}

// leave records the rest of the progress and releases the lease, if the term ended because the
// Runner closes or the listener paused or left the group. If the term ended for another reason,
// leave only logs the reason.
func (t *leaseTerm) leave() {
	cause := context.Cause(t.ctx)
	if cause != nil && !errors.Is(cause, errClosed) && !errors.Is(cause, errPaused) && cause != errYielded {
		t.log.Warn().Err(cause).Msg("no longer serving a durable group")
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeGrace)
	defer cancel()
	t.advance(ctx)
	if err := t.source.ReleaseGroup(ctx, t.lease); err != nil {
		t.log.Warn().Err(err).Msg("cannot release a group's lease; another node can take over when the lease has ended")
	}
}

// keep renews the lease until ctx ends. If it cannot renew the lease, the term ends a little
// earlier than the lease, because handlers need time to return and the database's clock may be
// faster.
func (t *leaseTerm) keep(ctx context.Context, asked time.Time) {
	safe := t.o.Lease - t.o.shortPause()
	expiry := time.AfterFunc(time.Until(asked.Add(safe)), func() { t.end(errExpired) })
	defer expiry.Stop()
	for delay := t.o.Lease / 3; pause.Sleep(ctx, delay) == nil; {
		asked := time.Now()
		rebuilding := t.rebuilding.Load() // read before the lease: a rebuild may end while the store answers
		l, err := t.source.LeaseGroup(ctx, t.group.Name, t.o.Node, t.o.Lease)
		switch {
		case err != nil:
			if ctx.Err() == nil {
				t.warn(err, "cannot renew a group's lease; trying again")
			}
			delay = t.o.shortPause()
			continue
		case l == nil || l.Fence != t.lease.Fence:
			t.end(errLost)
			return
		case l.Rebuild && !rebuilding:
			t.end(errRebuild)
			return
		case l.Redeliver:
			pause.Wake(t.redelivery)
		}
		expiry.Reset(time.Until(asked.Add(safe)))
		pause.Wake(t.hurry) // in case the bus has lost an event
		delay = t.o.Lease / 3
	}
}

// record writes the group's progress to the store until ctx ends, with a pause of Options.Record
// after each write.
func (t *leaseTerm) record(ctx context.Context) {
	for {
		select {
		case <-t.progress:
			t.advance(t.ctx)
		case <-ctx.Done():
			return
		}
		if pause.Sleep(ctx, t.o.Record) != nil {
			return
		}
	}
}

// advance writes the progress that is not recorded yet to the store, if there is any.
func (t *leaseTerm) advance(ctx context.Context) {
	t.mu.Lock()
	p, ok := t.window.progress()
	t.mu.Unlock()
	if !ok {
		return
	}
	if err := t.write(ctx, p); err != nil {
		pause.Wake(t.progress) // again after a pause
		return
	}
	t.mu.Lock()
	buried := t.window.recorded(p)
	t.mu.Unlock()
	t.room.Release(int64(buried))
}

// write writes progress to the store. The term ends if the lease is lost, if the store cannot say
// whether it recorded the progress, or if the store has another feed now. The next term then
// begins with the state of the store.
func (t *leaseTerm) write(ctx context.Context, p mailstore.Progress) error {
	err := t.source.AdvanceGroup(ctx, t.lease, p)
	switch {
	case err == nil:
	case mailbox.KindOf(err) == mailbox.InUse:
		t.end(errLost)
	case mailbox.KindOf(err) == mailbox.Unknown, mailbox.KindOf(err) == mailbox.NonExistent:
		t.end(err)
	default:
		t.warn(err, "cannot record a group's progress; trying again")
	}
	return err
}

// begin returns the cursor from which events are to be handled, after a rebuild if one is needed.
// It returns false if the term ends first.
func (t *leaseTerm) begin() (cursor mailstore.Cursor, ok bool) {
	if !t.lease.Rebuild {
		return t.lease.Cursor, true
	}
	t.rebuilding.Store(true)
	defer t.rebuilding.Store(false)
	again := t.resume
	if t.group.Rebuild != nil {
		again = t.rebuild
	}
	for failures := 1; ; failures++ {
		cursor, err := again()
		if err == nil {
			t.counters.lastError.Store(nil)
			return cursor, true
		}
		if t.reading.Err() != nil {
			return "", false
		}
		t.counters.lastError.Store(new(err))
		t.counters.failures.Add(1)
		t.warn(err, "cannot rebuild a group; trying again")
		if pause.Sleep(t.reading, t.backoff(owner{}, failures, err)) != nil {
			return "", false
		}
	}
}

// resume replaces the rebuild for a group without the function Rebuild: the group continues with
// the events that the feed still has. The result is the cursor before these events.
func (t *leaseTerm) resume() (mailstore.Cursor, error) {
	if err := t.source.ChangeGroup(t.ctx, t.group.Name, mailstore.GroupChange{Rebuild: new(false)}); err != nil {
		return "", err
	}
	l, err := t.source.LeaseGroup(t.ctx, t.group.Name, t.o.Node, t.o.Lease)
	if err != nil {
		return "", err
	}
	if l == nil {
		t.end(errLost)
		return "", errLost
	}
	if l.Cursor != t.lease.Cursor {
		t.log.Error().
			Msg("a durable group was behind for too long and has missed events for good; it continues with the oldest event in the feed")
	}
	return l.Cursor, nil
}

// rebuild calls the group's Rebuild. It returns the cursor that was the end of the feed before the
// call.
func (t *leaseTerm) rebuild() (mailstore.Cursor, error) {
	cursor, err := t.source.FeedEnd(t.reading)
	if err != nil {
		return "", err
	}
	// This write makes the feed keep all events after cursor, however long the rebuild takes.
	if err := t.write(t.ctx, mailstore.Progress{Cursor: cursor}); err != nil {
		return "", err
	}
	t.log.Info().Msg("rebuilding a durable group")
	if err := t.guard(func() error { return t.group.Rebuild(t.reading, t.source.Name) }); err != nil {
		return "", err
	}
	for {
		err := t.write(t.ctx, mailstore.Progress{Rebuilt: true})
		if err == nil || pause.Sleep(t.reading, t.o.shortPause()) != nil {
			return cursor, err
		}
	}
}

// readPause is the shortest time between two readings of the feed. During this pause, events
// gather, so that one reading returns many of them.
const readPause = 5 * time.Millisecond

// maxPage is the largest number of events that one reading of the feed returns.
const maxPage = 500

// read reads the feed from cursor on, whenever there may be new events, and queues the events for
// delivery.
func (t *leaseTerm) read(cursor mailstore.Cursor) {
	unlisten, announced := t.listen(eventbus.Cluster)
	defer unlisten()
	size := min(maxPage, max(1, t.o.Queue/4))
	for t.room.Acquire(t.reading, int64(size)) == nil {
		began := time.Now()
		events, next, err := t.source.ReadFeed(t.reading, cursor, size)
		t.room.Release(int64(size - len(events)))
		switch {
		case mailbox.KindOf(err) == mailbox.NonExistent:
			if err := t.source.ChangeGroup(t.ctx, t.group.Name, mailstore.GroupChange{Rebuild: new(true)}); err != nil {
				t.warn(err, "cannot ask for a group's rebuild; trying again")
			}
			t.end(errMissed)
			return
		case err != nil && t.reading.Err() == nil:
			t.warn(err, "cannot read the feed for a group; trying again")
			pause.Sleep(t.reading, t.o.shortPause())
			continue
		case err != nil:
			return
		}
		if next != cursor {
			cursor = next
			t.add(events, next)
		}
		if len(events) == size {
			continue
		}
		select {
		case <-t.hurry:
		case <-announced:
			announced = nil // read once more: other nodes may not have sent earlier events to this node
		case <-t.reading.Done():
			return
		}
		if pause.Sleep(t.reading, time.Until(began.Add(readPause))) != nil {
			return
		}
	}
}

// add queues events for delivery.
func (t *leaseTerm) add(events []mailbox.Event, cursor mailstore.Cursor) {
	t.counters.queued.Add(int64(len(events)))
	t.mu.Lock()
	added := t.window.add(events, cursor)
	t.mu.Unlock()
	if len(events) == 0 {
		pause.Wake(t.progress) // the cursor alone has moved
	}
	for _, q := range added {
		t.deliveries.Go(func() { t.deliver(q) })
	}
}
