package sqlite

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// pragma returns a number from the header of a data directory's database.
func pragma(t *testing.T, dir, name string) (n int64) {
	t.Helper()
	c, err := sqlite3.Open(filepath.Join(dir, databaseName), "unix-none")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := row(c, "PRAGMA "+name, func(r *sqlite3.Stmt) { n = r.Int(0) }); err != nil {
		t.Fatal(err)
	}
	return n
}

// setPragma changes a number in the header of a data directory's database.
func setPragma(t *testing.T, dir, setting string) {
	t.Helper()
	c, err := sqlite3.Open(filepath.Join(dir, databaseName), "")
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Exec("PRAGMA " + setting); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestNoUpgrade checks that a store of an earlier version stays as it is, if the caller wants this.
func TestNoUpgrade(t *testing.T) {
	t.Parallel()
	dir := unpack(t, "v1")
	path := filepath.Join(dir, databaseName)
	before, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	s, err := Open(t.Context(), Options{Dir: dir, NoUpgrade: true})
	if err == nil {
		s.Close()
	}
	if mailbox.KindOf(err) != mailbox.Cannot || !strings.Contains(err.Error(), "Start the server") {
		t.Errorf("open: %v", err)
	}
	if after, err := os.ReadFile(path); err != nil || !bytes.Equal(after, before) {
		t.Errorf("the file was changed, %v", err)
	}
	open(t, Options{NoUpgrade: true}) // a new store has no earlier version
}

// TestUpgradeCopy checks the copy that remains of a store of an earlier version: the earlier version
// must be able to open it, with the same mail and with numbers that no client has seen.
func TestUpgradeCopy(t *testing.T) {
	t.Parallel()
	dir := unpack(t, "v1")
	copied := filepath.Join(dir, earlierStoreName)
	s := open(t, Options{Dir: dir, UpgradeCopy: 1 << 30})
	u, err := s.User(t.Context(), "ada")
	if err != nil {
		t.Fatal(err)
	}
	inbox, err := s.Lookup(t.Context(), u.Account, mailbox.Inbox)
	if err != nil {
		t.Fatal(err)
	}
	now, err := s.Snapshot(t.Context(), inbox.ID)
	if err != nil {
		t.Fatal(err)
	}
	want := messages(t, s, inbox.ID)
	add(t, s, inbox.ID, mail(9, 100_000))
	if id, version := pragma(t, copied, "application_id"), pragma(t, copied, "user_version"); id != applicationID || version != 1 {
		t.Errorf("the copy has application ID %#x and schema %d", id, version)
	}
	if faults := verify(t, copied); len(faults) > 0 { // a copy is also a backup
		t.Errorf("faults of the copy: %q", faults)
	}
	old := open(t, Options{Dir: copied})
	if got := messages(t, old, inbox.ID); !maps.Equal(got, want) {
		t.Errorf("the copy has %d messages, want %d", len(got), len(want))
	}
	if snap, err := old.Snapshot(t.Context(), inbox.ID); err != nil || snap.Counts.UIDNext < uidJump || snap.ModSeq < modseqJump || snap.Line == now.Line {
		t.Errorf("the copy continues with %+v, %v", snap.Info, err)
	}
}

// TestUpgradeCopyOfOtherDisk checks the copy of a store whose blobs have a file system of their own.
func TestUpgradeCopyOfOtherDisk(t *testing.T) {
	t.Parallel()
	dir := unpack(t, "v1")
	disk, err := os.MkdirTemp("/dev/shm", "blobs")
	if err != nil {
		t.Skip("no second file system:", err)
	}
	t.Cleanup(func() { os.RemoveAll(disk) })
	if err := os.Link(filepath.Join(dir, databaseName), filepath.Join(disk, "link")); !errors.Is(err, syscall.EXDEV) {
		t.Skip("no second file system")
	}
	blobs := filepath.Join(dir, blobsName)
	outdated := filepath.Join(disk, earlierStoreName, "outdated")
	if err := errors.Join(os.CopyFS(disk, os.DirFS(blobs)), os.RemoveAll(blobs), os.Symlink(disk, blobs), os.MkdirAll(outdated, 0o700)); err != nil {
		t.Fatal(err)
	}
	s := open(t, Options{Dir: dir, UpgradeCopy: 1 << 30})
	deleted := 0
	eachBlob(t, s, func(file string) error { deleted++; return os.Remove(file) }) // as if users had deleted the mail
	if faults := verify(t, filepath.Join(dir, earlierStoreName)); len(faults) > 0 || deleted == 0 {
		t.Errorf("after %d blobs were deleted, the copy has the faults %q", deleted, faults)
	}
	if exists(outdated) {
		t.Error("the blobs of an earlier copy are still there")
	}
}

// TestNoUpgradeCopy checks the cases in which a store is converted without a copy. The copy from an
// earlier upgrade must not stay, because the way back would restore its outdated mail.
func TestNoUpgradeCopy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name        string
		size        int64
		interrupted bool // the copy belongs to this upgrade
		log         string
	}{
		{"not wanted", 0, false, "deleted the outdated copy"},
		{"too large", 1000, false, "more than store.upgrade_copy allows"},
		{"interrupted conversion", 1 << 30, true, "converted the mail store"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := unpack(t, "v1")
			copied := filepath.Join(dir, earlierStoreName)
			if err := errors.Join(os.Mkdir(copied, 0o700), os.WriteFile(filepath.Join(copied, databaseName), nil, 0o600)); err != nil {
				t.Fatal(err)
			}
			if c.interrupted {
				setPragma(t, dir, "user_version = 0")
			}
			var log bytes.Buffer
			open(t, Options{Dir: dir, UpgradeCopy: c.size, Log: zerolog.New(&log)})
			if exists(copied) != c.interrupted || !strings.Contains(log.String(), c.log) {
				t.Errorf("the copy exists: %v; the log must have %q:\n%s", exists(copied), c.log, &log)
			}
		})
	}
}

// TestWholeStoreAsBackup restores a copy of a data directory, as the first released version has made
// for backups. The restored store must not use numbers of the original for other mail.
func TestWholeStoreAsBackup(t *testing.T) {
	t.Parallel()
	s, _, inbox := populated(t, Options{})
	want := messages(t, s, inbox)
	snap, err := s.Snapshot(t.Context(), inbox)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if _, err := OpenBackups(s.o.Dir); mailbox.KindOf(err) != mailbox.InUse {
		t.Errorf("the folder of an open store: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(dir, os.DirFS(s.o.Dir)); err != nil {
		t.Fatal(err)
	}
	f, err := OpenBackups(dir)
	if err != nil {
		t.Fatal(err)
	}
	if list := f.List(); len(list) != 1 || list[0].Size == 0 || time.Since(list[0].Time) > time.Hour {
		t.Errorf("list: %+v", list)
	}
	to := filepath.Join(t.TempDir(), "new")
	if _, err := f.Restore(t.Context(), time.Time{}, to); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	again := open(t, Options{Dir: to})
	got := messages(t, again, inbox)
	now, err := again.Snapshot(t.Context(), inbox)
	if err != nil {
		t.Fatal(err)
	}
	if !maps.Equal(got, want) || now.Counts.UIDNext <= snap.Counts.UIDNext || now.Line == snap.Line {
		t.Errorf("restored: %d of %d messages, %+v", len(got), len(want), now.Info)
	}
	if _, err := open(t, Options{}).BackUp(t.Context(), dir, 1); mailbox.KindOf(err) != mailbox.AlreadyExists {
		t.Errorf("a backup to the folder of a whole store: %v", err)
	}
	// A message that differs from its hash is a fault, and so is a lost one.
	if err := os.RemoveAll(filepath.Join(dir, blobsName)); err != nil {
		t.Fatal(err)
	}
	if faults := verify(t, dir); len(faults) == 0 {
		t.Error("a lost message was not found")
	}
	if err := os.Truncate(filepath.Join(dir, databaseName), 20_000); err != nil {
		t.Fatal(err)
	}
	if faults := verify(t, dir); len(faults) == 0 {
		t.Error("a truncated database was not found")
	}
}
