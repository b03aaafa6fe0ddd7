package sqlite

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

const (
	checkpointSize = 16 << 20 // size of SQLite's log at which a checkpoint begins, in bytes; see BenchmarkAppend
	fewPages       = 250      // pages that the writer can move without a noticeable delay
	manyMessages   = 50       // messages in a transaction that has to wait for a checkpoint
	maxPasses      = 5        // of one checkpoint, after which the writer moves the remaining pages
)

// A checkpointer moves pages from SQLite's log into the database file while the writer continues.
// SQLite uses the log from its beginning again when no page is left to be moved. While the writer
// is busy, there are always new pages. So the writer itself moves the last few.
type checkpointer struct {
	c       *sqlite3.Conn
	zlog    zerolog.Logger
	reserve *reserve
	guard   *fileGuard
	wake    chan struct{} // holds a value if a checkpoint should begin
	mu      sync.Mutex    // held during a checkpoint
	closed  bool          // c is closed; guarded by mu
	tail    atomic.Bool   // the writer should move the last pages after its next commit
	full    atomic.Bool   // the writer should move all pages now, because the disk is full
	pins    atomic.Int32  // long reads in progress, see pin
	// step is the number of bytes after which a checkpoint begins. If the log grows by as much again
	// before the end of this checkpoint, the writer waits.
	step int64

	// Owned by the writer.
	next    int64 // size of the log at which the next checkpoint begins
	size    int64 // size of the log after the last commit
	unmoved bool  // a checkpoint has begun, and the writer has not moved its last pages yet
}

// newCheckpointer must be called before the first connection to the database opens.
func newCheckpointer(s *Store) (*checkpointer, error) {
	p := &checkpointer{zlog: s.o.Log, reserve: s.reserve, wake: make(chan struct{}, 1)}
	p.step = cmp.Or(s.o.CheckpointSize, checkpointSize)
	// On a full disk, the database file must still have room for all pages of the log: of two steps
	// and a large transaction.
	if s.reserve.size > 0 {
		p.step = min(p.step, s.reserve.size/3)
	}
	p.next = p.step
	if !s.reserve.exhausted() {
		if err := extend(s.path+"-wal", p.preallocated()); err != nil {
			return p, err
		}
	} else if free, _, err := diskSpace(s.o.Dir); err == nil {
		// Deleting needs the log, so it takes its space before other programs do. A part helps too.
		_ = extend(s.path+"-wal", min(p.preallocated(), free*3/4))
	}
	var err error
	p.c, err = s.connect(100)
	return p, err
}

// preallocated returns the size to which the log is filled with zeros, which SQLite ignores. The log
// grows a little while a checkpoint runs.
func (p *checkpointer) preallocated() int64 { return p.step + p.step/4 }

func (p *checkpointer) close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	return p.c.Close()
}

// run makes checkpoints until ctx ends.
func (p *checkpointer) run(ctx context.Context) {
	for {
		select {
		case <-p.wake:
		case <-ctx.Done():
			return
		}
		p.report(p.checkpoint())
	}
}

// report logs the error of a checkpoint. No change is lost: the pages stay in the log.
func (p *checkpointer) report(err error) {
	if err != nil {
		p.zlog.Warn().Err(err).Msg("the log of the mail database grows, because its changes could not be written into the database file")
	}
}

// checkpoint moves pages until only a few are left, which the writer then moves. If the writer is
// much faster than this, it has to wait (see committed).
func (p *checkpointer) checkpoint() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	// During each pass the writer adds pages. The next pass moves them, so the passes become
	// shorter.
	pages := int64(0)
	for range maxPasses {
		before := pages
		var err error
		pages, err = p.move(p.c)
		if err != nil {
			return err
		}
		// SQLite leaves this sync to the writer if there are new pages. A sync of many pages takes
		// so long that the writer adds many others meanwhile, so it belongs to the pass.
		if err := p.guard.checkpoint(p.c.SyncDatabase); err != nil {
			return errors.Join(err, p.c.CopyAgain())
		}
		if pages-before <= fewPages {
			break
		}
	}
	p.tail.Store(true)
	return nil
}

// pace must be called before a transaction that changes n messages. If there are many, it waits for
// the end of the current checkpoint. Otherwise large changes could fill the log faster than the
// checkpoint empties it, and the writer would have to wait, with the changes of all users.
func (p *checkpointer) pace(n int) {
	if n >= manyMessages {
		p.mu.Lock()
		defer p.mu.Unlock()
	}
}

// committed must be called after each commit, with the writer's connection. It limits the size of
// the log.
func (p *checkpointer) committed(c *sqlite3.Conn) error {
	size := c.LogSize()
	if size < p.size { // SQLite has begun to use the log from its beginning again
		p.next = p.step
		p.unmoved = false
	}
	p.size = size
	pinned := p.pins.Load() > 0
	if !pinned && p.tail.Load() && p.mu.TryLock() { // a checkpoint has ended
		defer p.mu.Unlock()
		return p.moveTail(c)
	}
	if size < p.next {
		return nil
	}
	if !pinned && p.unmoved { // the log grows faster than the checkpoint moves it: wait
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.moveTail(c)
	}
	p.next = size + p.step
	p.unmoved = true
	pause.Wake(p.wake)
	return nil
}

// moveTail lets the writer move the pages that a checkpoint has left. The caller holds mu.
func (p *checkpointer) moveTail(c *sqlite3.Conn) error {
	p.next = p.size + p.step // if a reader still needs old pages, the log continues to grow
	p.unmoved = false
	p.tail.Store(false)
	_, err := p.move(c)
	return err
}

// pin must be called before a read of the whole database, and release after it. During the read,
// SQLite cannot use its log from the beginning, so the log grows. The writer would have to move all
// these pages at its first commit after the read. Instead, release moves them while the writer
// continues.
func (p *checkpointer) pin() (release func() error) {
	p.pins.Add(1)
	return func() error {
		defer p.pins.Add(-1)
		return p.checkpoint()
	}
}

// reuse must be called before each transaction, with the writer's connection. After an error for
// lack of space, it makes the log usable from its beginning again, so that it need not grow.
func (p *checkpointer) reuse(c *sqlite3.Conn) error {
	if !p.full.Swap(false) {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	_, err := p.move(c)
	return err
}

// move calls movePages. If the database file lacks space, move deletes the reserve immediately:
// otherwise the log could use up its space, and then neither file could grow any more.
func (p *checkpointer) move(c *sqlite3.Conn) (pages int64, err error) {
	err = p.guard.checkpoint(func() (err error) {
		pages, err = movePages(c)
		if noSpace(err) {
			p.reserve.spend()
			pages, err = movePages(c)
		}
		return err
	})
	return pages, err
}

// moveAll moves all pages while no other connection is in use.
func (p *checkpointer) moveAll() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, err := p.move(p.c)
	return err
}

// empty moves the whole write-ahead log into the database file, syncs this file, and empties the log.
func (p *checkpointer) empty(c *sqlite3.Conn) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.emptyLocked(c)
}

// emptyUnlessClosed is like empty, with the checkpointer's own connection.
func (p *checkpointer) emptyUnlessClosed() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return errClosed
	}
	return p.emptyLocked(p.c)
}

func (p *checkpointer) emptyLocked(c *sqlite3.Conn) error {
	return p.guard.checkpoint(func() error {
		emptied := false
		_, err := row(c, "PRAGMA wal_checkpoint(TRUNCATE)", func(r *sqlite3.Stmt) { emptied = r.Int(0) == 0 })
		if err != nil {
			return errors.Join(err, c.CopyAgain())
		}
		if !emptied {
			return errors.New("the write-ahead log of the database could not be emptied, because a reader still uses it")
		}
		return nil
	})
}

// movePages moves all pages from the log into the database file, except those that a reader of an
// older snapshot prevents from being moved. It returns how many pages the log had when the call
// began. After an error, the next call moves all pages of the log again.
func movePages(c *sqlite3.Conn) (pages int64, err error) {
	busy := false
	_, err = row(c, "PRAGMA wal_checkpoint(PASSIVE)", func(r *sqlite3.Stmt) {
		busy = r.Int(0) != 0
		pages = r.Int(1)
	})
	if err != nil {
		return 0, errors.Join(err, c.CopyAgain())
	}
	if busy {
		return 0, errors.New("another checkpoint is in progress")
	}
	return pages, nil
}
