// Package sqlite is the embedded store: one data directory, one process, nothing else to install.
// Metadata and small bodies are in one SQLite database, large bodies in files beside it
// (internal/mailstore/blob/fs).
//
// One goroutine writes, in groups: requests that arrive during a commit are committed together. So
// throughput grows with the number of writers, although each reply waits for its own fsync. Reads
// have connections of their own and never wait for the writer.
package sqlite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	libsqlite "modernc.org/sqlite"

	"github.com/starling-mail/starling/internal/base/filelock"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// Names in the data directory.
const (
	databaseName = "mail.db"
	blobsName    = "blobs"
	lockName     = "lock"
)

// A Store gives one node access to an open data directory. Several Stores can share a directory: each
// publishes only the changes that were made through it.
type Store struct {
	mailstore.Defaults
	*folder
	*shared
	publish  mailstore.Publish
	once     sync.Once
	closeErr error // of Close
}

// A folder is an open data directory, with all parts that its Stores share.
type folder struct {
	o        Options
	path     string // of the database
	lock     *filelock.File
	system   [16]byte
	line     uint64
	blobs    *blob.Meter
	tally    mailstore.Tally
	codec    *incoming.Codec
	receiver *incoming.Receiver
	writer   *writer
	wal      *checkpointer
	readers  *readers
	lookups  *lookups
	cleaner  *cleanup.Cleaner
	guard    *fileGuard
	replaced atomic.Bool // checkFiles has found a fault

	reserve   *reserve
	boxLocks  boxLocks
	leases    leases
	soon      chan struct{}                      // holds a value if maintenance should run now
	kept      atomic.Pointer[mailbox.QuotaUsage] // the kept messages of all accounts; nil: not counted yet
	recount   sync.Mutex                         // held while a usage is corrected
	surveyed  atomic.Int64                       // Unix time at which maintenance last read the whole store
	cleaning  sync.Mutex                         // see withHistory
	blobsLock *os.File                           // see lockBlobs; may be nil
	clearing  sync.Mutex                         // held by clearBlobs
	keepBlobs sync.RWMutex                       // held for reading while blobs must not be deleted

	opened bool               // Open has succeeded
	stop   context.CancelFunc // ends maintenance
	tasks  sync.WaitGroup
	stores atomic.Int32 // Stores not closed yet
}

var _ mailstore.Store = (*Store)(nil)

// Open opens the store in a data directory, creates it if needed, and updates its schema. The error is
// of kind InUse if another process has the directory open.
func Open(ctx context.Context, o Options) (*Store, error) {
	f := &folder{
		o:    o.withDefaults(),
		path: filepath.Join(o.Dir, databaseName),
		stop: func() {},
		soon: make(chan struct{}, 1),
	}
	f.lookups = newLookups(f.o.ReaderCache << 10)
	s := f.newStore(f.o.Publish)
	if err := s.open(ctx); err != nil {
		s.Close()
		return nil, failure("open store", err)
	}
	maintain, stop := context.WithCancel(context.WithoutCancel(ctx))
	s.stop = stop
	s.opened = true
	if !s.o.NoMaintenance {
		s.tasks.Go(func() { s.maintain(maintain) })
	}
	s.tasks.Go(func() { s.wal.run(maintain) })
	return s, nil
}

// Share returns another Store of the same data directory, for another node in this process. The
// function publish receives only the changes made through the new Store, in the order of the
// commits. The directory stays open until all its Stores are closed.
func (s *Store) Share(publish mailstore.Publish) *Store { return s.newStore(publish) }

// newStore returns a further Store of the directory.
func (f *folder) newStore(publish mailstore.Publish) *Store {
	f.stores.Add(1)
	s := &Store{folder: f, publish: func(events []mailbox.Event) {
		f.lookups.published(events)
		publish(events)
	}}
	s.shared = newShared(s)
	return s
}

func (s *Store) open(ctx context.Context) (err error) {
	if err := os.MkdirAll(s.o.Dir, 0o700); err != nil {
		return err
	}
	if s.lock, err = lock(s.o.Dir); err != nil {
		return err
	}
	files := s.o.Files
	if files == nil {
		if files, err = fs.OS(filepath.Join(s.o.Dir, blobsName)); err != nil {
			return err
		}
	}
	bodies, err := fs.Open(files)
	if err != nil {
		return err
	}
	if err := s.checkDatabaseExists(ctx, bodies); err != nil {
		return err
	}
	s.reserve = newReserve(s.o.Dir, s.o.Reserve, s.o.Log)
	s.blobs = blob.NewMeter(&guardedBlobs{bodies, s.folder})
	if s.o.Files != nil { // the owner's record is always a real file
		if err := os.MkdirAll(filepath.Join(s.o.Dir, blobsName), 0o700); err != nil {
			return err
		}
	}
	s.lockBlobs()
	s.cleaner = cleanup.New(s.blobs, s.ownerFile(), s.o.Log)
	if s.codec, err = incoming.NewFastCodec(!s.o.Uncompress); err != nil {
		return err
	}
	// The SQLite of every Linux distribution uses fdatasync too. Unlike fsync, fdatasync does not
	// sync the time of the last change, which the store does not need. Systems without fdatasync
	// use fsync.
	if _, err := libsqlite.Fdatasync(true); err != nil && !errors.Is(err, libsqlite.ErrFdatasyncUnavailable) {
		return err
	}
	s.receiver = incoming.NewReceiver(s.o.Inline, s.o.Message, s.blobs, s.codec)
	s.receiver.UseFrames = func(context.Context) bool { return true }
	if err := s.repairLog(); err != nil {
		return err
	}
	mark := readMark(s.path)
	if err := s.checkLogFits(mark); err != nil {
		return err
	}
	if err := s.migrate(ctx); err != nil {
		return err
	}
	if s.wal, err = newCheckpointer(s); err != nil {
		return err
	}
	if s.writer, err = newWriter(s); err != nil {
		return err
	}
	if s.guard, err = newFileGuard(s.path); err != nil {
		return err
	}
	s.wal.guard = s.guard
	if s.readers, err = newReaders(s); err != nil {
		return err
	}
	if err := s.identify(ctx); err != nil {
		return err
	}
	if err := s.checkBlobsMounted(ctx); err != nil {
		return err
	}
	if damage := s.writer.damage.Load(); damage != nil {
		s.o.Log.Error().Err(*damage).Msg("the mail database is damaged, and can only be read")
		return nil
	}
	if err := s.checkBlobsCurrent(ctx); err != nil {
		return err
	}
	if err := s.noticeLostLog(ctx, mark); err != nil {
		return err
	}
	if err := s.jumpAfterDamagedLog(ctx); err != nil {
		return err
	}
	if err := s.jumpIfOlder(ctx, mark); err != nil {
		return err
	}
	if _, err := s.claimBlobs(ctx); err != nil {
		return err
	}
	s.recordOpen(ctx, true)
	s.startMarker(ctx)
	return nil
}

// SQLite's interfaces to the operating system.
const (
	// vfsExclusive is for files that only one process uses. It needs no system calls to lock them.
	vfsExclusive = "unix-excl"
	// vfsUnlocked is for files that only one connection uses. It does not lock them at all.
	vfsUnlocked = "unix-none"
)

// connect opens a connection. cache is the size of its page cache in KiB.
func (s *Store) connect(cache int) (*sqlite3.Conn, error) {
	// The writer connects again after a failed commit. Such a commit may have taken effect, although
	// its events were not published.
	s.lookups.clear()
	if s.guard != nil { // the path may lead to another database now
		if err := s.guard.check(); err != nil {
			return nil, unavailable("connect", err)
		}
	}
	c, err := sqlite3.Open(s.path, cmp.Or(s.o.VFS, vfsExclusive))
	if err != nil {
		return nil, err
	}
	c.Observe = s.o.Observe
	if err := execAll(c,
		"PRAGMA busy_timeout = 5000",
		"PRAGMA journal_mode = WAL",
		"PRAGMA synchronous = FULL", // NORMAL can lose acknowledged mail
		fmt.Sprintf("PRAGMA cache_size = -%d", cache),
		"PRAGMA temp_store = MEMORY",
		"PRAGMA trusted_schema = OFF",
		"PRAGMA wal_autocheckpoint = 0", // see checkpointer
	); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// identify reads the random numbers that identify this store and its Line. If the store is new,
// identify creates them.
func (s *Store) identify(ctx context.Context) error {
	const op = "open store"
	read := func(c *sqlite3.Conn) (bool, error) {
		return row(c, `SELECT system, line FROM store`, func(r *sqlite3.Stmt) {
			copy(s.system[:], r.Bytes(0))
			s.line = uint64(r.Int(1))
		})
	}
	if found, err := s.readOne(ctx, op, read); found || err != nil {
		return err
	}
	return s.write(ctx, op, func(t *tx) error {
		id := mailbox.NewID()
		t.Exec(`INSERT INTO store (one, system, line, commits, feed_floor, feed_floor_at) VALUES (1, ?, ?, 0, 0, 0)`,
			id[:], newLine())
		_, err := read(t.c)
		return err
	})
}

// newLine returns a random, positive number for a Line.
func newLine() int64 { return rand.Int64() | 1 }

// Ready implements mailstore.Store.
func (s *Store) Ready(context.Context) error {
	if err := s.writer.trouble(); err != nil {
		return unavailable("ready", err)
	}
	if err := s.writer.refusal(); err != nil {
		return unavailable("ready", err)
	}
	return nil
}

// Stats implements mailstore.Operation. The Pool describes the connections for reading.
func (s *Store) Stats() mailstore.Stats {
	out := s.tally.Stats()
	out.Waiting, out.Pool = len(s.writer.queue), s.readers.stats()
	if kept := s.kept.Load(); kept != nil {
		out.Kept = *kept
	}
	return out
}

// Blobs returns statistics about the blob store, which keeps the large bodies.
func (s *Store) Blobs() blob.Stats { return s.blobs.Stats() }

// Close implements mailstore.Store. It may be called twice.
func (s *Store) Close() error {
	s.once.Do(func() {
		if s.stores.Add(-1) > 0 {
			// Changes may still be in progress although their callers no longer wait. This empty
			// write waits until they are published.
			s.closeErr = s.write(context.Background(), "close store", func(*tx) error { return nil })
			return
		}
		s.stop()
		s.tasks.Wait()
		fault := s.checkFiles()
		if s.opened && fault == nil {
			// Without this, the record is only older than it could be.
			_, _ = s.claimBlobs(context.Background())
		}
		var errs []error
		if s.readers != nil {
			errs = append(errs, s.readers.close())
		}
		if s.wal != nil && s.wal.c != nil {
			errs = append(errs, s.wal.close())
		}
		if s.writer != nil { // its connection is the last one: closing it empties the log
			errs = append(errs, s.writer.close(errors.Is(fault, errOverwritten)))
			errs = append(errs, s.stopMarker(fault == nil))
		}
		if s.opened && fault == nil {
			s.recordOpen(context.Background(), exists(s.path+"-wal"))
			s.reserve.keepForStart()
		}
		if s.guard != nil {
			errs = append(errs, s.guard.file.Close())
		}
		if s.codec != nil {
			s.codec.Close()
		}
		errs = append(errs, s.unlockBlobs())
		if s.lock != nil {
			errs = append(errs, s.lock.Close()) // this unlocks the directory
		}
		s.closeErr = errors.Join(errs...)
	})
	return s.closeErr
}

// lock locks a directory for this process until the returned file is closed.
func lock(dir string) (*filelock.File, error) {
	inUse := &mailbox.Error{Kind: mailbox.InUse, Op: "open store", Text: "another process has the data directory open"}
	return filelock.Open(filepath.Join(dir, lockName), inUse)
}

// The driver finds this method by a type assertion.
var _ sqlite3.BytesScanner = records.ID{}
