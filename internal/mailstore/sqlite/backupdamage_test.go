package sqlite

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// TestInterruptedBackup copies the directory at several moments of a backup, as if the machine had
// lost its power then. The earlier backup must be whole, and the next backup must succeed.
func TestInterruptedBackup(t *testing.T) {
	t.Parallel()
	for _, first := range []bool{true, false} {
		s, _, inbox := populated(t, Options{})
		dir := t.TempDir()
		old := messages(t, s, inbox)
		if !first {
			if err := s.Backup(t.Context(), dir); err != nil {
				t.Fatal(err)
			}
		}
		for n := range 50 {
			add(t, s, inbox, mail(n, 4000))
		}
		add(t, s, inbox, mail(70, 30_000))
		var images []string
		image := func() {
			to := filepath.Join(t.TempDir(), "image")
			if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			images = append(images, to)
		}
		f, err := createBackups(dir)
		if err != nil {
			t.Fatal(err)
		}
		f.cache = 10 << 10 // so SQLite writes most pages before the commit
		b := &backupRun{Backups: f, s: s, spare: make(map[blob.ID]struct{})}
		if b.blobs, err = f.bodies(); err != nil {
			t.Fatal(err)
		}
		changes, err := b.copyDatabase(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		image()
		if err := b.copyBodies(t.Context()); err != nil {
			t.Fatal(err)
		}
		image()
		if changes != nil {
			if _, err := changes.finish(); err != nil {
				t.Fatal(err)
			}
		}
		if err := f.writeIndex(append(slices.Clone(f.list), b.new)); err != nil {
			t.Fatal(err)
		}
		image()
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		for i, dir := range images {
			if first {
				if _, err := OpenBackups(dir); mailbox.KindOf(err) != mailbox.NonExistent {
					t.Errorf("image %d without a complete backup: %v", i, err)
				}
			} else {
				if faults := verify(t, dir); len(faults) > 0 {
					t.Errorf("image %d: %q", i, faults)
				}
				f, err := OpenBackups(dir)
				if err != nil {
					t.Fatal(err)
				}
				if got := restored(t, f, time.Time{}, inbox); !maps.Equal(got, old) {
					t.Errorf("image %d has %d messages, want %d", i, len(got), len(old))
				}
				if err := f.Close(); err != nil {
					t.Fatal(err)
				}
			}
			if done, err := s.BackUp(t.Context(), dir, keepBackups); err != nil || done.Damaged {
				t.Errorf("image %d, the next backup: %+v, %v", i, done, err)
			} else if faults := verify(t, dir); len(faults) > 0 {
				t.Errorf("image %d, after the next backup: %q", i, faults)
			}
		}
	}
}

// TestDamagedBackup changes one byte of each file, and deletes each file. Verify must name the file.
func TestDamagedBackup(t *testing.T) {
	t.Parallel()
	s, _, inbox := populated(t, Options{})
	dir := t.TempDir()
	for range 2 {
		if err := s.Backup(t.Context(), dir); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Expunge(t.Context(), inbox, imap.UIDSet{{Start: 3, Stop: 3}}); err != nil { // a large message
			t.Fatal(err)
		}
		add(t, s, inbox, mail(80, 3000))
	}
	seen := 0
	if err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() || slices.Contains([]string{lockName, indexName}, e.Name()) {
			return err
		}
		seen++
		whole, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		damaged := bytes.Clone(whole)
		damaged[len(damaged)/2] ^= 1
		if err := os.WriteFile(path, damaged, 0o600); err != nil {
			return err
		}
		if faults := verify(t, dir); len(faults) != 1 || !strings.Contains(faults[0], path+" is damaged") && !strings.Contains(faults[0], path+", a message, is damaged") {
			t.Errorf("%s was damaged: %q", path, faults)
		}
		if e.Name() != databaseName {
			if err := os.Remove(path); err != nil {
				return err
			}
			if faults := verify(t, dir); len(faults) == 0 || !strings.Contains(faults[0], path) {
				t.Errorf("%s was deleted: %q", path, faults)
			}
		}
		return os.WriteFile(path, whole, 0o600)
	}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, databaseName) // without its beginning, it cannot even be opened
	noError(t, os.WriteFile(path, bytes.Repeat([]byte("x"), 5000), 0o600))
	if _, err := OpenBackups(dir); mailbox.KindOf(err) != mailbox.Corrupt || !strings.Contains(err.Error(), path+" is damaged") {
		t.Errorf("the database without its beginning: %v", err)
	}
	if seen != 6 { // the database, its changes, four large messages
		t.Errorf("%d files", seen)
	}
	if err := s.BackupChecked(dir, true); err != nil || !s.BackupState().Damaged {
		t.Errorf("the damage was not recorded: %v, %+v", err, s.BackupState())
	}
}

// TestBackupAfterDamage: a backup to a directory with a damaged database is whole, but Verify still
// reports that the earlier ones are not.
func TestBackupAfterDamage(t *testing.T) {
	t.Parallel()
	s, _, inbox := populated(t, Options{Reserve: defaults.StoreReserve})
	dir := t.TempDir()
	if err := s.Backup(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	file, err := os.OpenFile(filepath.Join(dir, databaseName), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = file.WriteAt([]byte("damage"), 20*4096+1000); err == nil {
		err = file.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	done, err := s.BackUp(t.Context(), dir, 10)
	if err != nil || !done.Damaged || !s.BackupState().Damaged {
		t.Errorf("the backup after the damage: %+v, %v", done, err)
	}
	if done, err = s.BackUp(t.Context(), dir, 10); err != nil || done.Damaged {
		t.Errorf("one more backup: %+v, %v", done, err)
	}
	if faults := verify(t, dir); len(faults) != 1 || !strings.Contains(faults[0], "1.zst is from a damaged database") {
		t.Errorf("faults: %q", faults)
	}
	f := backups(t, dir)
	if got := restored(t, f, time.Time{}, inbox); !maps.Equal(got, messages(t, s, inbox)) {
		t.Errorf("the newest backup has %d messages", len(got))
	}
}

// TestBackupAccess: the error names the user of the server. It has no real directory, because root may
// run the test and has access to all of them.
func TestBackupAccess(t *testing.T) {
	t.Parallel()
	denied := &os.PathError{Op: "open", Path: "/backup/mail/lock", Err: os.ErrPermission}
	err := explainAccess("/backup/mail", denied)
	if text := err.Error(); mailbox.KindOf(err) != mailbox.NoPerm || !errors.Is(err, denied) || !regexp.MustCompile(`the user \S+ has no access to /backup/mail;`).MatchString(text) {
		t.Errorf("%v", err)
	}
	if err := explainAccess("/backup/mail", os.ErrNotExist); mailbox.KindOf(err) != mailbox.Other {
		t.Errorf("another cause: %v", err)
	}
}

// TestSoundBlob: a blob without frames must match its hash, even if it is empty.
func TestSoundBlob(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	whole := mail(1, 3000)
	hash := sha256.Sum256(whole)
	for _, size := range []int{0, 1, 2000, len(whole)} {
		id := blob.NewID()
		if _, err := s.blobs.Put(t.Context(), id, bytes.NewReader(whole[:size])); err != nil {
			t.Fatal(err)
		}
		b, err := s.blobs.Open(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		if sound, err := soundBlob(s.codec, b, hash[:16]); sound != (size == len(whole)) || err != nil {
			t.Errorf("with %d bytes: %v, %v", size, sound, err)
		}
		b.Close()
	}
}

// A fault of the destination must not be reported as damage of the backup.
func TestRestoreWriteError(t *testing.T) {
	t.Parallel()
	s, _, inbox := populated(t, Options{})
	dir := t.TempDir()
	for i := range 2 {
		add(t, s, inbox, mail(50+i, 1000))
		if err := s.Backup(t.Context(), dir); err != nil {
			t.Fatal(err)
		}
	}
	// With O_APPEND the newest database can be copied, but WriteAt fails for the earlier pages.
	file, err := os.OpenFile(filepath.Join(t.TempDir(), databaseName), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	f := backups(t, dir)
	err = f.writeDatabase(t.Context(), f.list[0], file)
	if err == nil || mailbox.KindOf(err) == mailbox.Corrupt {
		t.Errorf("got %v, want only the error of the write", err)
	}
}

// TestBackupAfterLostDatabase: the next backup is whole, and reports the loss of the earlier ones.
func TestBackupAfterLostDatabase(t *testing.T) {
	t.Parallel()
	s, _, _ := populated(t, Options{})
	for name, lose := range map[string]func(path string) error{
		"deleted": os.Remove,
		"emptied": func(path string) error { return os.Truncate(path, 0) },
	} {
		dir := t.TempDir()
		for range 2 {
			noError(t, s.Backup(t.Context(), dir))
		}
		noError(t, lose(filepath.Join(dir, databaseName)))
		if done, err := s.BackUp(t.Context(), dir, keepBackups); err != nil || !done.Damaged {
			t.Errorf("%s: %+v, %v", name, done, err)
		}
		if faults := verify(t, dir); len(faults) > 0 {
			t.Errorf("%s: the new backup has faults: %q", name, faults)
		}
	}
}

// TestRestoreAfterDamagedBackup: another backup can be restored to the same directory.
func TestRestoreAfterDamagedBackup(t *testing.T) {
	t.Parallel()
	s, _, _ := populated(t, Options{})
	dir := t.TempDir()
	noError(t, s.Backup(t.Context(), dir))
	f, err := OpenBackups(dir)
	noError(t, err)
	defer f.Close()
	target := t.TempDir()
	hash := f.list[0].Hash
	f.list[0].Hash = "another"
	if _, err := f.Restore(t.Context(), time.Time{}, target); mailbox.KindOf(err) != mailbox.Corrupt {
		t.Fatalf("the damaged backup: %v", err)
	}
	f.list[0].Hash = hash
	_, err = f.Restore(t.Context(), time.Time{}, target)
	noError(t, err)
}
