package sqlite

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

// readers are the connections for reading. Each connection serves one caller at a time.
type readers struct {
	n int // connections

	mu      sync.Mutex
	free    []*reader // without an open transaction
	waiting list.List // of chan *reader, with room for one value
	closed  bool
	given   *sync.Cond // signalled when free grows, for close

	// waits is how often callers found no free connection, and waited is their total waiting time.
	waits  atomic.Uint64
	waited atomic.Int64
	stop   chan struct{} // closed by close
}

// A reader is a connection for reading. Callers that were already waiting when its transaction
// began reuse its snapshot: they miss no change that is older than their call. This saves much time
// on a busy server, because a connection forgets all pages that it has read if another transaction
// was committed before it begins the next one.
type reader struct {
	*sqlite3.Conn
	began time.Time // of the open transaction
}

// sharedTime limits how long a transaction may be passed on. SQLite cannot reuse its log while older
// transactions are open.
const sharedTime = 10 * time.Millisecond

func newReaders(s *Store) (*readers, error) {
	p := &readers{stop: make(chan struct{})}
	p.given = sync.NewCond(&p.mu)
	for range s.o.Readers {
		c, err := s.connect(s.o.ReaderCache)
		if err != nil {
			return nil, errors.Join(err, p.close())
		}
		p.n++
		p.free = append(p.free, &reader{Conn: c})
		if err := c.Exec("PRAGMA query_only = ON"); err != nil {
			return nil, errors.Join(err, p.close())
		}
	}
	return p, nil
}

// close closes the connections. It waits for the reads in progress.
func (p *readers) close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil
	}
	p.closed = true
	close(p.stop)
	for len(p.free) < p.n {
		p.given.Wait()
	}
	var errs []error
	for _, r := range p.free {
		errs = append(errs, r.Close())
	}
	return errors.Join(errs...)
}

// take returns a free connection, and waits for one if necessary. The caller must give it back.
func (p *readers) take(ctx context.Context) (*reader, error) {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil, errClosed
	}
	if last := len(p.free) - 1; last >= 0 {
		r := p.free[last]
		p.free = p.free[:last]
		p.mu.Unlock()
		return r, nil
	}
	turn := make(chan *reader, 1)
	place := p.waiting.PushBack(turn)
	p.mu.Unlock()

	p.waits.Add(1)
	start := time.Now()
	defer func() { p.waited.Add(int64(time.Since(start))) }()
	var err error
	select {
	case r := <-turn:
		return r, nil
	case <-p.stop:
		err = errClosed
	case <-ctx.Done():
		err = ctx.Err()
	}
	p.mu.Lock()
	p.waiting.Remove(place) // without effect if the turn has come meanwhile
	p.mu.Unlock()
	select {
	case r := <-turn:
		p.give(r)
	default:
	}
	return nil, err
}

// give returns a connection. If others wait, the next one gets it with its open transaction.
func (p *readers) give(r *reader) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting.Len() == 0 {
		p.mu.Unlock()
		r.end()
		p.mu.Lock()
	}
	if first := p.waiting.Front(); first != nil {
		turn := p.waiting.Remove(first).(chan *reader)
		turn <- r
		return
	}
	p.free = append(p.free, r)
	p.given.Signal()
}

// begin begins a transaction for a call that was made at the given time, unless the open one is
// young enough.
func (r *reader) begin(called time.Time) error {
	if r.InTransaction() && r.began.After(called) && time.Since(r.began) < sharedTime {
		return nil
	}
	r.end()
	r.began = time.Now()
	return r.Exec("BEGIN")
}

// end ends the open transaction. If this fails, the next BEGIN fails too.
func (r *reader) end() {
	if r.InTransaction() {
		_ = r.Exec("ROLLBACK")
	}
}

// stats returns the state of the connections.
func (p *readers) stats() mailstore.Pool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return mailstore.Pool{
		Open:   p.n,
		Used:   p.n - len(p.free),
		Max:    p.n,
		Opened: uint64(p.n),
		Waits:  p.waits.Load(),
		Waited: time.Duration(p.waited.Load()),
	}
}

// read runs f on one snapshot of the database.
func (s *Store) read(ctx context.Context, op string, f func(*sqlite3.Conn) error) (err error) {
	defer func() { s.tally.Read(mailstore.Blame(ctx, err)) }()
	if err := ctx.Err(); err != nil {
		return unavailable(op, err)
	}
	called := time.Now()
	r, err := s.readers.take(ctx)
	if err != nil {
		return unavailable(op, err)
	}
	defer s.readers.give(r)
	if err := r.begin(called); err != nil {
		return failure(op, err)
	}
	if err := f(r.Conn); err != nil {
		r.end()
		return failure(op, err)
	}
	return nil
}
