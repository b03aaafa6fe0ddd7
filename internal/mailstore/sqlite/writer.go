package sqlite

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// Limits of the writer.
const (
	queueLen    = 1024                   // waiting requests; further callers block
	groupLen    = 256                    // requests in one commit
	groupTime   = 10 * time.Millisecond  // time after which no more requests join a group
	reopenEvery = 500 * time.Millisecond // interval for reopening a failed database
	rereadTime  = 3 * time.Second        // how long the start waits for the end of read errors
)

// The states of a request.
const (
	waiting int32 = iota
	begun         // the database decides its outcome
	dropped       // its caller left before it began
)

// A request is a write requested by one caller.
type request struct {
	op    string
	by    *Store // its Publish receives the events
	run   func(*tx) error
	lock  *boxLock // lock of the large change that it belongs to, or nil
	state atomic.Int32
	done  chan error // buffered for one value

	// Owned by the writer's goroutine.
	events []mailbox.Event
	err    error
}

// A writer owns the only connection that writes.
type writer struct {
	s      *Store
	queue  chan *request
	idle   chan func()   // the goroutine calls these functions between transactions
	stop   chan struct{} // closed by close
	exited chan struct{} // closed when the goroutine has ended
	broken atomic.Pointer[error]
	damage atomic.Pointer[error] // the end of the feed was unreadable at the start, so no change can be recorded

	// Owned by the writer's goroutine.
	c       *sqlite3.Conn
	seq     int64 // of the feed's last row
	start   int64 // seq at the beginning of the transaction
	commits int64 // store.commits after the last commit
	changes int64 // the connection's TotalChanges at the beginning of the transaction
	// feedSize is the approximate size of all events in the feed. It includes rolled back events
	// until the next measurement.
	feedSize int64
	tried    time.Time     // last attempt to reopen the database
	answered chan struct{} // closed when all groups are published and answered
	zeroing  bool          // the connection overwrites the pages that it frees, see chooseErasure
	marker   *marker       // nil until the store is open
}

var errClosed = errors.New("the store is closed")

func newWriter(s *Store) (*writer, error) {
	w := &writer{
		s:        s,
		queue:    make(chan *request, queueLen),
		idle:     make(chan func()),
		stop:     make(chan struct{}),
		exited:   make(chan struct{}),
		answered: make(chan struct{}),
	}
	close(w.answered)
	if err := w.open(w.firstPosition); err != nil {
		return nil, err
	}
	go w.loop()
	return w, nil
}

// open connects, and calls position to read the state of the last commit.
func (w *writer) open(position func() error) error {
	c, err := w.s.connect(w.s.o.WriterCache)
	if err != nil {
		return err
	}
	w.c = c
	w.zeroing = false
	err = position()
	if err == nil { // the first read has opened the log
		err = c.BufferLog()
	}
	if err != nil {
		w.c = nil
		return errors.Join(err, c.Close())
	}
	return nil
}

// firstPosition is position for the start. Damage is no error then, since the mail may still be
// readable. But the store stays read-only, so firstPosition first waits whether read errors pass.
func (w *writer) firstPosition() error {
	began := time.Now()
	for {
		failedBefore := w.c.FailedReads()
		err := w.position()
		if !isCorrupt(err) {
			return err
		}
		mayPass := w.c.FailedReads() > failedBefore
		if !mayPass || time.Since(began) >= rereadTime {
			w.damage.Store(new(withDamageGuide(err)))
			return nil
		}
		time.Sleep(reopenEvery)
	}
}

// withDamageGuide adds the link to the manual to an error that means a damaged database.
func withDamageGuide(err error) error {
	if !isCorrupt(err) {
		return err
	}
	return fmt.Errorf("the database is damaged (docs/guides/damaged-store.md): %w", err)
}

// position reads seq and commits from the database, as the last commit left them.
func (w *writer) position() error {
	const query = `SELECT
		max(coalesce((SELECT max(seq) FROM feed), 0), coalesce((SELECT feed_floor FROM store), 0)),
		coalesce((SELECT commits FROM store), 0)`
	_, err := row(w.c, query, func(r *sqlite3.Stmt) {
		w.seq = r.Int(0)
		w.commits = r.Int(1)
	})
	return err
}

// close ends the writer. If overwritten is set, the database file is not changed any more.
func (w *writer) close(overwritten bool) error {
	close(w.stop)
	<-w.exited
	if w.c == nil {
		return nil
	}
	if overwritten {
		return errors.Join(w.c.SkipLastCheckpoint(), w.c.Close())
	}
	return w.c.Close()
}

// refusal returns the reason why a commit would fail or be lost, although the connection works.
func (w *writer) refusal() error {
	if damage := w.damage.Load(); damage != nil {
		return *damage
	}
	return w.s.checkFiles()
}

// trouble returns the reason why writing is impossible now, or nil.
func (w *writer) trouble() error {
	select {
	case <-w.stop:
		return errClosed
	default:
	}
	if err := w.broken.Load(); err != nil {
		return *err
	}
	return nil
}

// write calls the function run in a transaction in the writer's goroutine, and waits for the
// commit. Results of run are valid only if write returns no error.
func (s *Store) write(ctx context.Context, op string, run func(*tx) error) error {
	return s.writeFor(ctx, nil, op, run)
}

// exec runs one statement by write.
func (s *Store) exec(ctx context.Context, op, sql string, args ...any) error {
	return s.write(ctx, op, func(t *tx) error {
		t.Exec(sql, args...)
		return nil
	})
}

// writeFor does the same as write, for a part of the large change to which the lock belongs. It
// may call run again: after waiting for another lock, or after the disk was full.
func (s *Store) writeFor(ctx context.Context, lock *boxLock, op string, run func(*tx) error) (err error) {
	defer func() { s.tally.Wrote(mailstore.Blame(ctx, err)) }()
	retried := false
	for {
		err := s.request(ctx, &request{op: op, by: s, lock: lock, run: run, done: make(chan error, 1)})
		if noSpace(err) {
			s.reserve.spend()
			s.wal.full.Store(true)
			// Deleting the reserve has made space for small changes.
			if !retried && mailbox.KindOf(err) != mailbox.Unknown {
				retried = true
				continue
			}
		}
		locked, ok := errors.AsType[lockedError](err)
		if !ok {
			return err
		}
		select {
		case <-locked.by.done:
		case <-ctx.Done():
			return unavailable(op, ctx.Err())
		}
	}
}

// request passes r to the writer and waits for its answer.
func (s *Store) request(ctx context.Context, r *request) error {
	w, op := s.writer, r.op
	if err := w.trouble(); err == errClosed {
		return unavailable(op, err)
	}
	if err := ctx.Err(); err != nil {
		return unavailable(op, err)
	}
	select {
	case w.queue <- r:
	case <-ctx.Done():
		return unavailable(op, ctx.Err())
	case <-w.stop:
		return unavailable(op, errClosed)
	}
	select {
	case err := <-r.done:
		return err
	case <-ctx.Done():
		if r.state.CompareAndSwap(waiting, dropped) {
			return unavailable(op, ctx.Err())
		}
		return unknown(op, ctx.Err())
	case <-w.exited:
	}
	// The writer answered before it ended, or never saw the request.
	select {
	case err := <-r.done:
		return err
	default:
		return unavailable(op, errClosed)
	}
}

func (w *writer) loop() {
	defer func() {
		<-w.answered
		close(w.exited)
	}()
	for {
		var retry <-chan time.Time
		if w.c == nil { // a node that is not ready may get no request
			retry = time.After(reopenEvery)
		}
		select {
		case <-retry:
			_ = w.reopen() // Ready reports the error
		case r := <-w.queue:
			w.group(r)
		case f := <-w.idle:
			f()
		case <-w.stop:
			for { // accepted requests still run
				select {
				case r := <-w.queue:
					w.group(r)
				default:
					return
				}
			}
		}
	}
}

// group commits one request together with the requests that wait in the queue, and replies to all
// of them.
func (w *writer) group(first *request) {
	start := time.Now()
	members, err := w.gather(first)
	if err == nil { // even if all callers have left, because the transaction has begun
		err = w.commit()
	}
	if err == nil {
		w.marker.committed(w.commits+w.seq, w.c.LogSize())
	}
	w.s.tally.Committed(start)
	w.answer(members, err)
	if w.c != nil {
		w.s.wal.report(w.s.wal.committed(w.c))
	}
}

// answer publishes the events of a group and replies to its requests, after the same was done for
// all earlier groups. If other requests are waiting, it does this in another goroutine, so that the
// writer continues immediately.
func (w *writer) answer(members []*request, err error) {
	earlier, done := w.answered, make(chan struct{})
	w.answered = done
	started := w.s.lookups.started()
	answer := func() {
		<-earlier
		defer close(done)
		if err == nil {
			publish(members)
			w.s.lookups.end(started)
		}
		for _, r := range members {
			if r.err == nil && err != nil {
				r.err = failure(r.op, err)
			}
			r.done <- r.err
		}
	}
	if len(w.queue) > 0 {
		go answer()
	} else {
		answer()
	}
}

// publish publishes the events of a group in order. Consecutive events of the same Store are passed
// in one call.
func publish(members []*request) {
	var events []mailbox.Event
	var to *Store
	for _, r := range members {
		if r.err != nil || len(r.events) == 0 {
			continue
		}
		if r.by != to && len(events) > 0 {
			to.publish(events)
			events = nil
		}
		to = r.by
		events = append(events, r.events...)
	}
	if len(events) > 0 {
		to.publish(events)
	}
}

// gather runs requests in one transaction. An error means that the transaction, with the changes of
// all members, was rolled back.
func (w *writer) gather(first *request) (members []*request, err error) {
	if err := w.begin(); err != nil {
		if first.state.CompareAndSwap(waiting, begun) {
			members = append(members, first)
		}
		return members, err
	}
	start := time.Now()
	for r := first; r != nil; r = w.nextMember(len(members), start) {
		callerWaits := r.state.CompareAndSwap(waiting, begun)
		if !callerWaits {
			continue
		}
		members = append(members, r)
		clean, err := w.run(r, start)
		if err != nil {
			return members, err
		}
		if !clean {
			return members, w.repeat(members, start)
		}
	}
	return members, nil
}

// nextMember returns the next request for a group, or nil if none waits or the group is complete.
func (w *writer) nextMember(members int, start time.Time) *request {
	if members >= groupLen || time.Since(start) >= groupTime {
		return nil
	}
	select {
	case r := <-w.queue:
		return r
	default:
		return nil
	}
}

// run executes one request. If the request fails after it has changed something, clean is false:
// the transaction then has to be rolled back. An error means that this has already happened.
func (w *writer) run(r *request, now time.Time) (clean bool, err error) {
	t := &tx{w: w, c: w.c, s: w.s, now: now, ownLock: r.lock}
	seq, changes := w.seq, w.c.TotalChanges()
	err = r.run(t)
	if err == nil || t.err != nil { // the error of a statement came before all others
		err = t.ready()
	}
	if err == nil {
		r.events = t.events
		return true, nil
	}
	r.err = failure(r.op, err)
	// After some errors SQLite itself has rolled back the whole transaction.
	if !w.c.InTransaction() {
		return false, w.abandon(err)
	}
	w.seq = seq
	return w.c.TotalChanges() == changes, nil
}

// repeat rolls the transaction back and runs its requests again, each in a savepoint, so that the
// changes of a failing request can be rolled back alone. Savepoints make each request slower, and
// few requests fail after a change. So the first attempt has no savepoints.
func (w *writer) repeat(members []*request, now time.Time) error {
	if err := w.c.Exec("ROLLBACK"); err != nil {
		return w.abandon(err)
	}
	if err := w.position(); err != nil {
		return w.abandon(err)
	}
	if err := w.begin(); err != nil {
		return err
	}
	for _, r := range members {
		r.events, r.err = nil, nil
		if err := w.c.Exec("SAVEPOINT request"); err != nil {
			return w.abandon(err)
		}
		clean, err := w.run(r, now)
		if err != nil {
			return err
		}
		if !clean {
			if err := w.c.Exec("ROLLBACK TO request"); err != nil {
				return w.abandon(err)
			}
		}
		if err := w.c.Exec("RELEASE request"); err != nil {
			return w.abandon(err)
		}
	}
	return nil
}
