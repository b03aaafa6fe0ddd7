package sqlite

import (
	"crypto/rand"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-imap/v2"
	lib "modernc.org/sqlite/lib"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// fillLog writes n MiB through the writer, in transactions of 1 MiB.
func fillLog(t *testing.T, s *Store, n int) {
	t.Helper()
	data := make([]byte, 1<<20)
	for range n {
		for page := range slices.Chunk(data, pageSize/2) { // SQLite does not write pages that stay the same
			rand.Read(page[:8])
		}
		if err := s.exec(t.Context(), "fill", `INSERT INTO index_parts (part, data) VALUES (1, ?) ON CONFLICT (part) DO UPDATE SET data = excluded.data`, data); err != nil {
			t.Fatal(err)
		}
	}
}

// TestLogSize: SQLite's log must not grow without limit, although the writer never pauses. While a
// reader needs old pages, the log grows; afterwards it is used from its beginning again.
func TestLogSize(t *testing.T) {
	t.Parallel()
	s := open(t, Options{Reserve: defaults.StoreReserve})
	size := func() int64 {
		info, err := os.Stat(s.path + "-wal")
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}
	fillLog(t, s, 80)
	if n := size(); n < s.wal.step || n > 3*s.wal.step {
		t.Errorf("the log has %d bytes", n)
	}
	if err := s.read(t.Context(), "read", func(c *sqlite3.Conn) error {
		if _, err := row(c, `SELECT 1 FROM store`, func(*sqlite3.Stmt) {}); err != nil {
			return err
		}
		fillLog(t, s, 50)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	grown := size()
	if grown < 50<<20 {
		t.Errorf("the log has %d bytes, although a reader needed old pages", grown)
	}
	fillLog(t, s, 50)
	if n := size(); n > grown+2*checkpointSize+fewPages*pageSize {
		t.Errorf("the log has grown from %d to %d bytes after the end of the reader", grown, n)
	}
}

// TestFailedCheckpoint makes the sync of the database file fail, after an earlier checkpoint has
// copied pages without a sync. Linux may drop all pages that were not synced, so the next
// checkpoint must copy all of them again.
func TestFailedCheckpoint(t *testing.T) {
	t.Parallel()
	var failing atomic.Bool
	var mu sync.Mutex
	copied := make(map[int64]bool) // offsets in the database file that were written, but not synced
	during := func() {}            // runs while a checkpoint copies its first page
	v := newVFS(t, func(op fileOp) int32 {
		if op.file == databaseName && op.kind == "sync" && failing.Load() {
			return lib.SQLITE_IOERR_FSYNC
		}
		return 0
	}, func(op fileOp) {
		if op.file != databaseName || op.kind != "write" {
			return
		}
		mu.Lock()
		copied[op.at] = true
		run := during
		during = func() {}
		mu.Unlock()
		run()
	})
	s := open(t, Options{VFS: v.name, Reserve: defaults.StoreReserve})
	_, inbox := account(t, s, "ada")
	s.stop()
	s.tasks.Wait()
	if _, err := s.wal.move(s.wal.c); err != nil {
		t.Fatal(err)
	}
	add(t, s, inbox, mail(1, 20_000))
	mu.Lock()
	clear(copied)
	during = func() { add(t, s, inbox, mail(2, 300)) }
	mu.Unlock()
	if _, err := s.wal.move(s.wal.c); err != nil {
		t.Fatal(err)
	}
	failing.Store(true)
	if _, err := s.wal.move(s.wal.c); err == nil {
		t.Fatal("the checkpoint succeeded")
	}
	failing.Store(false)
	mu.Lock()
	lost := copied
	copied = make(map[int64]bool)
	mu.Unlock()
	if _, err := s.wal.move(s.wal.c); err != nil {
		t.Fatal(err)
	}
	for at := range lost {
		if !copied[at] {
			t.Errorf("the page at offset %d was not copied again", at)
		}
	}
	if len(lost) < 10 {
		t.Errorf("only %d pages were copied", len(lost))
	}
}

// TestBusyWriter commits a message while a checkpoint is copying pages. The writer must then move
// the last pages, so that SQLite uses its log from the beginning again.
func TestBusyWriter(t *testing.T) {
	t.Parallel()
	var during func() // runs while a checkpoint copies its first page
	v := newVFS(t, nil, func(op fileOp) {
		if run := during; run != nil && op.file == databaseName && op.kind == "write" {
			during = nil
			run()
		}
	})
	s := open(t, Options{VFS: v.name})
	_, inbox := account(t, s, "ada")
	s.stop()
	s.tasks.Wait()
	logSize := func() (n int64) {
		if err := s.write(t.Context(), "measure log", func(t *tx) error { n = t.c.LogSize(); return nil }); err != nil {
			t.Fatal(err)
		}
		return n
	}
	add(t, s, inbox, mail(1, 20_000))
	before := logSize()
	during = func() { add(t, s, inbox, mail(2, 300)) }
	if err := s.wal.checkpoint(); err != nil {
		t.Fatal(err)
	}
	add(t, s, inbox, mail(3, 300)) // after this commit the writer moves the last pages
	add(t, s, inbox, mail(4, 300))
	if after := logSize(); after >= before {
		t.Errorf("the log has grown from %d to %d bytes", before, after)
	}
}

// TestPace checks that a large change waits during a checkpoint, while other users can write.
func TestPace(t *testing.T) {
	t.Parallel()
	s, _, from, to := crowd(t, Options{largeCopy: manyMessages, Reserve: defaults.StoreReserve}, 2*manyMessages)
	_, inbox := account(t, s, "grace")
	all := imap.UIDSet{{Start: 1, Stop: 2 * manyMessages}}
	for name, change := range map[string]func() error{
		"copy": func() error {
			_, err := s.Copy(t.Context(), from, to, all)
			return err
		},
		"flags": func() error {
			_, err := s.UpdateFlags(t.Context(), from, all, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagDeleted)})
			return err
		},
	} {
		s.wal.mu.Lock() // as during a checkpoint
		done := make(chan error, 1)
		go func() { done <- change() }()
		for range 20 {
			add(t, s, inbox, mail(1, 300))
		}
		select {
		case err := <-done:
			t.Errorf("%s did not wait: %v", name, err)
			s.wal.mu.Unlock()
			continue
		default:
		}
		s.wal.mu.Unlock()
		if err := <-done; err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
