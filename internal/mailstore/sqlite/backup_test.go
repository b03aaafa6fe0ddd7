package sqlite

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

func TestBackup(t *testing.T) {
	t.Parallel()
	s, a, inbox := populated(t, Options{})
	dir := t.TempDir()
	cursor, err := s.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Backup(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	add(t, s, inbox, mail(50, 1000)) // only in the store, not in the copy
	later, err := s.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	copied := open(t, Options{Dir: dir})
	if list := check(t, copied, false); len(list) > 0 {
		t.Errorf("the copy: %+v", list)
	}
	for uid, n := range map[imap.UID]int{3: 2, 4: 3} {
		if got := body(t, copied, inbox, uid); !bytes.Equal(got, body(t, s, inbox, uid)) {
			t.Errorf("body of %d (message %d): %d bytes", uid, n, len(got))
		}
	}
	// Numbers that clients saw after the backup are not used again for other messages.
	told, err := s.Snapshot(t.Context(), inbox)
	if err != nil {
		t.Fatal(err)
	}
	snap, err := copied.Snapshot(t.Context(), inbox)
	if err != nil {
		t.Fatal(err)
	}
	if snap.Counts.UIDNext < told.Counts.UIDNext+1000 || snap.ModSeq <= told.ModSeq || snap.Line == told.Line || snap.UIDValidity != told.UIDValidity {
		t.Errorf("the copy continues with %+v, the original with %+v", snap.Info, told.Info)
	}
	if _, ok, err := copied.ChangesSince(t.Context(), inbox, told.ModSeq); ok || err != nil {
		t.Errorf("changes since a ModSeq from after the backup: %v, %v", ok, err)
	}
	var p mailstore.Page
	if err := copied.Page(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: maxUID}}, mailstore.FieldFlags, 100, &p); err != nil || len(p.Rows) != 2 {
		t.Fatalf("%d messages, %v", len(p.Rows), err)
	}
	for _, r := range p.Rows {
		if r.ModSeq <= told.ModSeq {
			t.Errorf("message %d has modseq %d, but clients already know %d", r.UID, r.ModSeq, told.ModSeq)
		}
	}
	// The copy accepts cursors of the original feed from before the backup, but no later ones,
	// because it continues with events of its own.
	add(t, copied, inbox, mail(51, 1000))
	if events, _, err := copied.ReadFeed(t.Context(), cursor, 10); err != nil || len(events) != 1 || events[0].Account != a {
		t.Errorf("feed since the backup: %+v, %v", events, err)
	}
	if _, _, err := copied.ReadFeed(t.Context(), later, 10); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("a cursor from after the backup: %v", err)
	}
}

// backups opens a directory with backups until the end of the test.
func backups(t *testing.T, dir string) *Backups {
	t.Helper()
	f, err := OpenBackups(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	})
	return f
}

// verify returns the faults that Verify finds.
func verify(t *testing.T, dir string) (faults []string) {
	t.Helper()
	f, err := OpenBackups(dir)
	if err != nil {
		t.Fatal(err)
	}
	err = f.Verify(t.Context(), func(fault string) { faults = append(faults, fault) })
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return faults
}

// messages returns the messages of a mailbox.
func messages(t *testing.T, s *Store, box mailbox.ID) map[imap.UID]string {
	t.Helper()
	snap, err := s.Snapshot(t.Context(), box)
	if err != nil {
		t.Fatal(err)
	}
	uids, _ := snap.UIDs.Nums()
	all := make(map[imap.UID]string)
	for _, uid := range uids {
		all[uid] = string(body(t, s, box, uid))
	}
	return all
}

// restored restores a backup and returns the messages of one mailbox.
func restored(t *testing.T, f *Backups, at time.Time, box mailbox.ID) map[imap.UID]string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "new")
	if _, err := f.Restore(t.Context(), at, dir); err != nil {
		t.Fatal(err)
	}
	s := open(t, Options{Dir: dir})
	if list := check(t, s, false); len(list) > 0 {
		t.Errorf("the restored store: %+v", list)
	}
	return messages(t, s, box)
}

// TestBackups adds several backups to a directory. Each one must be restored exactly, although the
// directory has unchanged data only once, and although old backups are deleted.
func TestBackups(t *testing.T) {
	t.Parallel()
	s, _, inbox := populated(t, Options{})
	dir := t.TempDir()
	const keep = 3
	var want []map[imap.UID]string
	for n := range 5 {
		uid := add(t, s, inbox, mail(n, 20_000), imap.FlagDeleted)
		add(t, s, inbox, mail(n+10, 3000))
		want = append(want, messages(t, s, inbox))
		done, err := s.BackUp(t.Context(), dir, keep)
		if err != nil {
			t.Fatal(err)
		}
		if done.Kept != min(n+1, keep) || done.Missing != 0 || done.Size == 0 {
			t.Errorf("backup %d: %+v", n, done)
		}
		if n > 0 && done.Written > done.Size/2+20_000 {
			t.Errorf("backup %d wrote %d bytes, the database has %d", n, done.Written, done.Size)
		}
		if state := s.BackupState(); state.Folder != dir || !state.Time.Equal(done.Time) {
			t.Errorf("the last backup was %+v", state)
		}
		if _, err := s.Expunge(t.Context(), inbox, imap.UIDSet{{Start: uid, Stop: uid}}); err != nil {
			t.Fatal(err)
		}
		if err := s.Maintain(t.Context()); err != nil { // deletes the body
			t.Fatal(err)
		}
	}
	if faults := verify(t, dir); len(faults) > 0 {
		t.Errorf("faults of sound backups: %q", faults)
	}
	f := backups(t, dir)
	for i := range f.list { // the backups have the same time, if the test is fast
		f.list[i].Time = f.list[i].Time.Add(time.Duration(i) * time.Minute)
	}
	if len(f.List()) != keep {
		t.Fatalf("%d backups are kept: %+v", len(f.list), f.list)
	}
	for i, p := range f.List() {
		if got := restored(t, f, p.Time.Add(time.Second), inbox); !maps.Equal(got, want[i+len(want)-keep]) {
			t.Errorf("backup %d has %d messages, want %d", i, len(got), len(want[i+len(want)-keep]))
		}
	}
	if got := restored(t, f, time.Time{}, inbox); !maps.Equal(got, want[len(want)-1]) {
		t.Errorf("the newest backup has %d messages", len(got))
	}
	if _, err := f.Restore(t.Context(), f.list[0].Time.Add(-time.Hour), t.TempDir()); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("a time before the first backup: %v", err)
	}
	if _, err := f.Restore(t.Context(), time.Time{}, dir); mailbox.KindOf(err) != mailbox.AlreadyExists {
		t.Errorf("restore into a folder with files: %v", err)
	}
	// The large messages of the deleted backups are gone, those of the others are not.
	n := 0
	blobs, err := f.bodies()
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range blobs.List(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		n++
	}
	if n != 2+keep { // two of populated
		t.Errorf("the folder has %d large messages, want %d", n, 2+keep)
	}
}

// TestBackupStore reads a backup without changing it.
func TestBackupStore(t *testing.T) {
	t.Parallel()
	s, _, inbox := populated(t, Options{})
	dir := t.TempDir()
	for range 2 {
		if err := s.Backup(t.Context(), dir); err != nil {
			t.Fatal(err)
		}
	}
	want := messages(t, s, inbox)
	add(t, s, inbox, mail(60, 20_000))
	old, err := OpenBackupStore(t.Context(), dir, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	if got := messages(t, old.Store, inbox); !maps.Equal(got, want) {
		t.Errorf("%d messages, want %d", len(got), len(want))
	}
	if _, err := Open(t.Context(), Options{Dir: dir}); mailbox.KindOf(err) != mailbox.InUse {
		t.Errorf("the folder was opened as a store while it is in use: %v", err)
	}
	if err := errors.Join(old.Maintain(t.Context()), old.Close()); err != nil {
		t.Fatal(err)
	}
	if faults := verify(t, dir); len(faults) > 0 {
		t.Errorf("after reading the backup: %q", faults)
	}
	if _, err := os.Stat(old.temp); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the copy still exists: %v", err)
	}
	// A directory with several backups is not opened as a store, as this would damage the earlier ones.
	if _, err := Open(t.Context(), Options{Dir: dir}); mailbox.KindOf(err) != mailbox.Cannot || !strings.Contains(err.Error(), "imapd backup restore") {
		t.Errorf("the folder was opened as a store: %v", err)
	}
	if _, err := OpenBackupStore(t.Context(), dir, time.Now().Add(-time.Hour)); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("a time before the first backup: %v", err)
	}
}

// TestBackupElsewhere: a directory with something else than backups stays as it is.
func TestBackupElsewhere(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	other := open(t, Options{})
	if err := s.Backup(t.Context(), other.o.Dir); mailbox.KindOf(err) != mailbox.InUse {
		t.Errorf("a backup into the data folder of a running server: %v", err)
	}
	dir := t.TempDir()
	closed, err := Open(t.Context(), Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	if err := closed.Close(); err != nil {
		t.Fatal(err)
	}
	if err := s.Backup(t.Context(), dir); mailbox.KindOf(err) != mailbox.AlreadyExists {
		t.Errorf("a backup into a data folder: %v", err)
	}
	if _, err := OpenBackups(t.TempDir()); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("an empty folder: %v", err)
	}
}

// TestLogAfterLongRead: the writer does not move the pages that a backup has kept in SQLite's log.
func TestLogAfterLongRead(t *testing.T) {
	t.Parallel()
	s := open(t, Options{Reserve: defaults.StoreReserve})
	s.stop() // otherwise another goroutine empties the log
	s.tasks.Wait()
	size := func() (n int64) {
		if err := s.write(t.Context(), "measure log", func(t *tx) error { n = t.c.LogSize(); return nil }); err != nil {
			t.Fatal(err)
		}
		return n
	}
	if err := s.write(t.Context(), "shorten log", func(t *tx) error {
		t.s.wal.step, t.s.wal.next = 1<<20, 1<<20
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	release := s.wal.pin()
	if err := s.read(t.Context(), "read", func(c *sqlite3.Conn) error {
		if _, err := row(c, `SELECT 1 FROM store`, func(*sqlite3.Stmt) {}); err != nil {
			return err
		}
		fillLog(t, s, 5)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	grown := size()
	if fillLog(t, s, 1); size() < grown {
		t.Error("the writer has emptied the log, which takes long")
	}
	if err := release(); err != nil {
		t.Fatal(err)
	}
	fillLog(t, s, 1) // then the writer moves the last pages
	if fillLog(t, s, 1); size() > 3<<20 {
		t.Errorf("the log has %d bytes", size())
	}
}

func FuzzChanges(f *testing.F) {
	head := append(make([]byte, 7), 1)
	head = append(append(head, make([]byte, 32)...), 0, 0, 2, 0) // pages of 512 bytes
	f.Add(head)
	f.Add(append(append(head, 0, 0, 0, 1), make([]byte, 512)...))
	f.Add([]byte{255, 255, 255, 255, 255, 255, 255, 255})
	f.Fuzz(func(t *testing.T, b []byte) {
		read := 0
		err := readChanges(bytes.NewReader(b), func(blob.ID, [16]byte) error { read += 32; return nil }, func(n int64, was []byte) error {
			if n < 1 || len(was) < 512 {
				t.Errorf("page %d of %d bytes", n, len(was))
			}
			read += 4 + len(was)
			return nil
		})
		if err == nil && read+12 != len(b) || read > len(b) {
			t.Errorf("read %d of %d bytes, %v", read, len(b), err)
		}
	})
}
