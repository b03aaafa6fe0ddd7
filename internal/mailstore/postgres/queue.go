package postgres

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// groupLen limits how many requests are committed together.
const groupLen = 64

// The states of a request.
const (
	waiting int32 = iota
	begun         // its caller can no longer cancel it
	dropped       // its caller has cancelled it before it began
)

// A request is a write that a caller waits for.
type request struct {
	op string
	// The rows of the mailboxes in boxes are locked in the database. On this node, requests with
	// the same mailboxes or the same account wait for each other.
	boxes   []mailbox.ID
	account mailbox.AccountID
	charges bool // quota usage or the number of messages of a body changes, so the account's row is locked too
	reads   bool // run reads rows, so the transaction must lock them first and cannot be a guess (see tx)
	// small marks a short request that may join a batch. If it reads, it reads only the messages uids.
	small bool
	uids  imap.UIDSet
	// implicit marks a request whose caller does not wait for a late standby.
	implicit bool
	// run does the work. After a failure it may be called again from the start. It must read before
	// it writes.
	run func(*tx) error

	state atomic.Int32
	done  chan error // has a capacity of one

	// Only the queue's goroutine uses these fields, or the goroutine that runs the request's batch.
	batched chan error // the outcome of the batch
	err     error
	events  []mailbox.Event
}

// repeat returns a new request for the same work.
func (r *request) repeat() *request {
	return &request{
		op:       r.op,
		boxes:    r.boxes,
		account:  r.account,
		charges:  r.charges,
		reads:    r.reads,
		small:    r.small,
		uids:     r.uids,
		implicit: r.implicit,
		run:      r.run,
	}
}

// keys returns the queues that a request goes through, in the order in which it enters them.
func (r *request) keys() []queueKey {
	keys := make([]queueKey, 0, 3)
	for _, id := range r.boxes {
		keys = append(keys, queueKey(id))
	}
	if !r.account.IsZero() {
		keys = append(keys, queueKey(r.account))
	}
	slices.SortFunc(keys, func(a, b queueKey) int { return bytes.Compare(a[:], b[:]) })
	return slices.Compact(keys)
}

// alone reports whether r must be committed alone.
func (r *request) alone() bool { return len(r.boxes) != 1 || !r.account.IsZero() }

// A queueKey is the ID of a mailbox or an account.
type queueKey [16]byte

// writeQueues order the requests of this node, with one queue for each mailbox and account. This
// has three effects: the commits to a mailbox are published in order, no connection waits for a
// lock that its own node holds, and waiting requests are committed together.
type writeQueues struct {
	mu      sync.Mutex
	m       map[queueKey][]*item // the waiting items of each queue that has a goroutine
	ended   bool
	working sync.WaitGroup // goroutines of queues
}

// An item waits in a queue. It is a request or a barrier. A request that belongs to several queues
// runs in the first one, and puts a barrier into the others. They stop there until the request is done.
type item struct {
	r       *request
	barrier *barrier
}

type barrier struct {
	arrived chan struct{} // closed by the queue
	leave   chan struct{} // closed by the request
}

func (l *writeQueues) closed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended
}

// waiting returns the number of requests that have not begun.
func (l *writeQueues) waiting() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, queue := range l.m {
		n += len(queue)
	}
	return n
}

// close refuses new requests and waits for all accepted ones.
func (l *writeQueues) close() {
	l.mu.Lock()
	l.ended = true
	l.mu.Unlock()
	l.working.Wait()
}

// put adds an item to a queue. After close it still accepts barriers, because they come from requests
// that were accepted before.
func (s *Store) put(key queueKey, it *item) bool {
	l := &s.writeQueues
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended && it.barrier == nil {
		return false
	}
	queue, working := l.m[key]
	if l.m == nil {
		l.m = make(map[queueKey][]*item)
	}
	l.m[key] = append(queue, it)
	if !working {
		l.working.Go(func() { s.work(key) })
	}
	return true
}

// take returns the next item of a queue, or several requests that can be committed together. If
// nothing waits, the queue ends.
func (l *writeQueues) take(key queueKey) []*item {
	l.mu.Lock()
	defer l.mu.Unlock()
	queue := l.m[key]
	if len(queue) == 0 {
		delete(l.m, key)
		return nil
	}
	n := 0
	for n < len(queue) && n < groupLen && queue[n].barrier == nil && !queue[n].r.alone() {
		n++
	}
	n = max(n, 1)
	l.m[key] = queue[n:]
	return queue[:n:n]
}

// work is the goroutine of a queue.
func (s *Store) work(key queueKey) {
	for {
		next := s.writeQueues.take(key)
		if next == nil {
			return
		}
		if b := next[0].barrier; b != nil {
			close(b.arrived)
			<-b.leave
			continue
		}
		var group []*request
		for _, it := range next {
			if it.r.state.CompareAndSwap(waiting, begun) {
				group = append(group, it.r)
			}
		}
		if len(group) > 0 {
			s.serve(group)
		}
	}
}

// serve commits a group, publishes its events and replies.
func (s *Store) serve(group []*request) {
	// This is the goroutine of the first queue. The other queues are stopped in order, so that no
	// two requests wait for each other.
	keys := group[0].keys()
	for _, key := range keys[min(1, len(keys)):] {
		b := &barrier{arrived: make(chan struct{}), leave: make(chan struct{})}
		s.put(key, &item{barrier: b})
		<-b.arrived
		defer close(b.leave)
	}
	start := time.Now()
	s.commitGroup(group)
	s.tally.Committed(start)
	var events []mailbox.Event
	for _, r := range group {
		if r.err == nil {
			events = append(events, r.events...)
		}
	}
	if len(events) > 0 {
		s.o.Publish(events)
	}
	for _, r := range group {
		r.done <- r.err
	}
}

// write runs a request in a transaction and waits for the commit. If the request needs a larger
// part of a shared quota, write raises the part and runs the request again. The results of r.run
// are valid only if there is no error.
func (s *Store) write(ctx context.Context, r *request) (err error) {
	defer func() {
		s.tally.Wrote(mailstore.Blame(ctx, err))
		if stateOf(err) == stateDiskFull {
			s.noteFull(&s.full.database, err)
		}
	}()
	for range partAttempts {
		err = s.writeOnce(ctx, r)
		if need, ok := errors.AsType[*needsPart](err); ok {
			err = s.raisePart(ctx, r.op, need)
		} else if err == nil {
			return nil
		}
		if need, ok := errors.AsType[*NeedsShare](err); ok {
			err = s.o.RaiseShare(ctx, need)
		}
		if err != nil {
			return err
		}
		r = r.repeat()
	}
	return unavailable(r.op, errors.New("too many requests need the same shared quota at the same time"))
}

// result is like write, for a request whose function run has a result.
func (s *Store) result[T any](ctx context.Context, r *request, run func(*tx) (T, error)) (none T, err error) {
	var v T
	r.run = func(t *tx) (err error) {
		v, err = run(t)
		return err
	}
	if err := s.write(ctx, r); err != nil { // if ctx has ended, run may still be running and change v
		return none, err
	}
	return v, nil
}

// exec runs one statement in a transaction of its own.
func (s *Store) exec(ctx context.Context, op, sql string, args ...any) error {
	return s.write(ctx, &request{op: op, run: func(t *tx) error {
		t.Exec(sql, args...)
		return nil
	}})
}

// writeOnce is like write, but does not raise the account's part of a shared quota.
func (s *Store) writeOnce(ctx context.Context, r *request) error {
	if err := ctx.Err(); err != nil {
		return unavailable(r.op, err)
	}
	var late <-chan struct{}
	if r.implicit && !s.standby.missing.Load() {
		late = s.standby.whenLate()
	} else if err := s.awaitStandby(ctx); err != nil { // here the wait is not part of Options.Timeout
		return unavailable(r.op, err)
	}
	r.done = make(chan error, 1)
	keys := r.keys()
	if len(keys) == 0 {
		keys = []queueKey{queueKey(mailbox.NewID())} // a separate queue
	}
	if !s.put(keys[0], &item{r: r}) {
		return unavailable(r.op, errClosed)
	}
	select {
	case err := <-r.done:
		return err
	case <-late:
		return unknown(r.op, errNoStandby) // it stays in the queue, as the standby may return in time
	case <-ctx.Done():
		if r.state.CompareAndSwap(waiting, dropped) {
			return unavailable(r.op, ctx.Err())
		}
		return unknown(r.op, errors.Join(errors.New("the caller did not wait for the outcome"), ctx.Err()))
	}
}
