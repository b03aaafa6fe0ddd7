package sqlite

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// threeBackups returns a store and its directory. Each backup has one large message that the others
// lack.
func threeBackups(t *testing.T) (*Store, *Backups) {
	s, folder := open(t, Options{NoMaintenance: true, Uncompress: true, Inline: 1000}), t.TempDir()
	_, inbox := account(t, s, "ada")
	for n := 1; n <= 3; n++ {
		expungeAll(t, s, inbox, n)
		add(t, s, inbox, mail(n, 5000))
		noError(t, s.Maintain(t.Context()))
		noError(t, s.Backup(t.Context(), folder))
	}
	return s, &Backups{dir: folder}
}

// TestPruneAfterMishap lets a fourth backup drop the first of three.
func TestPruneAfterMishap(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		mishap         func(f *Backups) error
		fails, damaged bool
	}{
		"the oldest is gone already": {mishap: func(f *Backups) error { return os.Remove(f.changesPath(1)) }},
		"the oldest cannot be removed": {fails: true, mishap: func(f *Backups) error {
			noError(t, os.Remove(f.changesPath(1)))
			return os.MkdirAll(filepath.Join(f.changesPath(1), "content"), 0o700)
		}},
		"a kept one is damaged": {damaged: true, mishap: func(f *Backups) error { return os.Truncate(f.changesPath(2), 10) }},
	} {
		t.Run(name, func(t *testing.T) {
			s, f := threeBackups(t)
			noError(t, c.mishap(f))
			done, err := s.BackUp(t.Context(), f.dir, 3)
			if done.Time.IsZero() || (err != nil) != c.fails || done.Damaged != c.damaged {
				t.Errorf("got %+v and %v", done, err)
			}
		})
	}
}

// TestNoRoomAtCostOfBetterBackup: the newest backup has one damaged message in its database.
func TestNoRoomAtCostOfBetterBackup(t *testing.T) {
	t.Parallel()
	s, folder := open(t, Options{NoMaintenance: true}), t.TempDir()
	_, inbox := account(t, s, "ada")
	addLarge(t, s, inbox, 1, 1)
	noError(t, s.Backup(t.Context(), folder))
	noError(t, s.exec(t.Context(), "test", `UPDATE packed SET data = substr(data, 2)`))
	noError(t, s.Backup(t.Context(), folder))

	f, err := createBackups(folder)
	noError(t, err)
	defer func() { noError(t, f.Close()) }()
	if err := f.makeRoom(t.Context(), 1, s.codec); mailbox.KindOf(err) != mailbox.Corrupt || len(f.list) != 2 {
		t.Errorf("got %v and %d backups, want a refusal and 2", err, len(f.list))
	}
}

func TestFirstBackupOnFullDisk(t *testing.T) {
	s, folder := open(t, Options{NoMaintenance: true, Uncompress: true}), t.TempDir()
	_, inbox := account(t, s, "ada")
	add(t, s, inbox, mail(1, 2_000_000))
	smallDisk(t, folder, "1m")
	_, err := s.BackUp(t.Context(), folder, 1)
	if mailbox.KindOf(err) != mailbox.Limit || strings.Contains(err.Error(), "no such table") {
		t.Errorf("got %v, want only a full disk", err)
	}
}

func TestBackupOfUnusedStoreIsReplaced(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	for range 2 {
		noError(t, open(t, Options{NoMaintenance: true}).Backup(t.Context(), folder))
	}
}

// TestBackupOfStoreOneCommitBehind has no record of the blobs' owner either.
func TestBackupOfStoreOneCommitBehind(t *testing.T) {
	t.Parallel()
	s, folder := open(t, Options{NoMaintenance: true}), t.TempDir()
	account(t, s, "ada")
	noError(t, s.Backup(t.Context(), folder))
	noError(t, s.ownerFile().Delete(t.Context()))
	f, err := createBackups(folder)
	noError(t, err)
	defer func() { noError(t, f.Close()) }()
	snapshot, err := s.connect(s.o.ReaderCache)
	noError(t, err)
	defer func() { noError(t, snapshot.Close()) }()

	run := &backupRun{Backups: f, s: s}
	noError(t, run.checkSuccession(t.Context(), snapshot))
	noError(t, f.db.Exec(`UPDATE store SET commits = commits + 1`))
	if err := run.checkSuccession(t.Context(), snapshot); mailbox.KindOf(err) != mailbox.AlreadyExists {
		t.Errorf("got %v, want a refusal", err)
	}
}

// TestBackupAfterUnreadableOne: the earlier backups may be those of another store, so they all stay.
func TestBackupAfterUnreadableOne(t *testing.T) {
	t.Parallel()
	s, f := threeBackups(t)
	file, err := os.OpenFile(f.databasePath(), os.O_WRONLY, 0)
	noError(t, err)
	_, err = file.WriteAt(make([]byte, pageSize), (rootPage(t, s, "store")-1)*pageSize)
	noError(t, err)
	noError(t, file.Close())
	if done, err := s.BackUp(t.Context(), f.dir, 1); err != nil || done.Kept != 4 {
		t.Errorf("got %+v and %v, want 4 backups", done, err)
	}
}

// TestKeptBackupsRestore: after any pruning, each kept backup restores its messages, also if the file of
// one was unreadable meanwhile.
func TestKeptBackupsRestore(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(path string) error{
		"missing":   os.Remove,
		"cut short": func(path string) error { return os.Truncate(path, 10) },
	} {
		for _, keep := range []int{3, 4} {
			t.Run(fmt.Sprint(name, ", keeping ", keep), func(t *testing.T) {
				s, folder := threeBackups(t)
				user, err := s.User(t.Context(), "ada")
				noError(t, err)
				inbox, err := s.Lookup(t.Context(), user.Account, mailbox.Inbox)
				noError(t, err)
				path := folder.changesPath(2)
				content, err := os.ReadFile(path)
				noError(t, err)

				noError(t, spoil(path))
				_, err = s.BackUp(t.Context(), folder.dir, keep)
				noError(t, err)
				noError(t, os.WriteFile(path, content, 0o600))

				f := backups(t, folder.dir)
				for i := range f.list { // the backups have the same time, if the test is fast
					f.list[i].Time = f.list[i].Time.Add(time.Duration(i) * time.Minute)
				}
				if len(f.list) != keep {
					t.Fatalf("%d backups are kept", len(f.list))
				}
				for _, e := range f.list {
					n := min(int(e.Number), 3)
					want := map[imap.UID]string{imap.UID(n): string(mail(n, 5000))}
					if got := restored(t, f, e.Time.Add(time.Second), inbox.ID); !maps.Equal(got, want) {
						t.Errorf("backup %d restores other messages", e.Number)
					}
				}
			})
		}
	}
}
