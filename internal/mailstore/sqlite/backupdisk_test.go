package sqlite

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// smallDisk mounts a file system on a directory, until the end of the test or the call of unmount.
func smallDisk(t *testing.T, dir, size string) (unmount func()) {
	if err := syscall.Mount("starling", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Skipf("cannot mount a small file system here: %v", err)
	}
	unmount = func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) } // fails the second time
	t.Cleanup(unmount)
	return unmount
}

// fillDisk takes all free space of a small file system.
func fillDisk(t *testing.T, dir string) {
	if err := os.WriteFile(filepath.Join(dir, "ballast"), make([]byte, 9<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("got %v, want a full disk", err)
	}
}

// TestFullBackupDisk: a lower number of backups makes room, unless the newest one is damaged.
func TestFullBackupDisk(t *testing.T) {
	for _, name := range []string{"intact", "damaged database", "damaged blobs"} {
		t.Run(name, func(t *testing.T) {
			damaged := name != "intact"
			folder := t.TempDir()
			smallDisk(t, folder, "4m")
			s := open(t, Options{NoMaintenance: true, Uncompress: true})
			_, inbox := account(t, s, "ada")
			for n := 1; n <= 5; n++ {
				expungeAll(t, s, inbox, n)
				add(t, s, inbox, mail(n, 300_000))
				noError(t, s.Maintain(t.Context()))
				noError(t, s.Backup(t.Context(), folder))
			}
			fillDisk(t, folder)
			add(t, s, inbox, mail(6, 300_000))
			if n, _ := readBackup(t, folder, "ada"); n != 1 {
				t.Errorf("got %d messages from the full disk, want 1", n)
			}
			if err := s.Backup(t.Context(), folder); !diskFull(err) {
				t.Fatalf("got %v, want a full disk", err)
			}
			spoil := func(path string, offset int64) {
				file, err := os.OpenFile(path, os.O_WRONLY, 0)
				noError(t, err)
				_, err = file.WriteAt([]byte("damage"), offset)
				noError(t, errors.Join(err, file.Close()))
			}
			switch name {
			case "damaged database":
				spoil(filepath.Join(folder, databaseName), (rootPage(t, s, "dead_letters")-1)*pageSize+100)
			case "damaged blobs":
				paths, _ := filepath.Glob(filepath.Join(folder, blobsName, "??", "*"))
				for _, path := range paths {
					spoil(path, 5000)
				}
			}
			done, err := s.BackUp(t.Context(), folder, 2)
			if damaged {
				if n := len(backups(t, folder).List()); err == nil || n != 5 {
					t.Errorf("got %v and %d backups, want an error and 5", err, n)
				}
				return
			}
			if faults := verify(t, folder); err != nil || done.Kept != 2 || len(faults) > 0 {
				t.Errorf("got %+v, %v and the faults %q, want 2 intact backups", done, err, faults)
			}
		})
	}
}

// TestFullDiskKeepsNewestBackup: with any number of backups and any limit, making room in vain
// leaves the newest backup, and all that the new one would not replace.
func TestFullDiskKeepsNewestBackup(t *testing.T) {
	for _, c := range []struct{ before, keep, want int }{
		{before: 1, keep: 1, want: 1},
		{before: 1, keep: 2, want: 1},
		{before: 2, keep: 1, want: 1},
		{before: 2, keep: 2, want: 1},
		{before: 2, keep: 3, want: 2},
		{before: 3, keep: 3, want: 2},
	} {
		t.Run(fmt.Sprintf("%d backups, keep %d", c.before, c.keep), func(t *testing.T) {
			folder := t.TempDir()
			smallDisk(t, folder, "4m")
			s := open(t, Options{NoMaintenance: true, Uncompress: true})
			_, inbox := account(t, s, "ada")
			for n := range c.before {
				add(t, s, inbox, mail(n, 100_000))
				noError(t, s.Backup(t.Context(), folder))
			}
			fillDisk(t, folder)
			add(t, s, inbox, mail(c.before, 2_000_000))
			if _, err := s.BackUp(t.Context(), folder, c.keep); mailbox.KindOf(err) != mailbox.Limit {
				t.Fatalf("got %v, want a full disk", err)
			}
			if faults := verify(t, folder); len(faults) > 0 {
				t.Errorf("faults: %q", faults)
			}
			f := backups(t, folder)
			if n := len(f.List()); n != c.want {
				t.Errorf("got %d backups, want %d", n, c.want)
			}
			if got := restored(t, f, time.Time{}, inbox); len(got) != c.before {
				t.Errorf("the newest backup has %d messages, want %d", len(got), c.before)
			}
		})
	}
}

// TestRoomForOnlyBackup needs no mount: the disk is full for the first attempt. The second one must
// find the only backup still there.
func TestRoomForOnlyBackup(t *testing.T) {
	const fullDevice = "/dev/full"
	if !exists(fullDevice) {
		t.Skip("this system has no " + fullDevice)
	}
	s, folder := open(t, Options{NoMaintenance: true}), t.TempDir()
	_, inbox := account(t, s, "ada")
	noError(t, s.Backup(t.Context(), folder))
	add(t, s, inbox, mail(1, 300))
	changes := (&Backups{dir: folder}).changesPath(1) + ".partial"
	noError(t, os.MkdirAll(filepath.Dir(changes), 0o700))
	noError(t, os.Symlink(fullDevice, changes))

	_, err := s.BackUp(t.Context(), folder, 1)
	noError(t, err)
	if list := backups(t, folder).list; len(list) != 1 || list[0].Number != 2 {
		t.Errorf("got %+v, want only the successor of the first backup", list)
	}
}

// TestLostEarlierBackup: later backups work, and report the loss.
func TestLostEarlierBackup(t *testing.T) {
	s, folder := open(t, Options{NoMaintenance: true}), t.TempDir()
	_, inbox := account(t, s, "ada")
	for n := range 3 {
		add(t, s, inbox, mail(n, 300))
		noError(t, s.Backup(t.Context(), folder))
	}
	noError(t, os.Remove((&Backups{dir: folder}).changesPath(1)))
	done, err := s.BackUp(t.Context(), folder, 5)
	if err != nil || !done.Damaged || !s.BackupState().Damaged {
		t.Errorf("got %+v and %v, want a backup that reports damage", done, err)
	}
}

// TestVanishedBackups checks the changes that an operator may make to a directory with backups.
func TestVanishedBackups(t *testing.T) {
	s := open(t, Options{NoMaintenance: true})
	account(t, s, "ada")
	backUp := func(t *testing.T, folder string, vanished bool) {
		t.Helper()
		done, err := s.BackUp(t.Context(), folder, 5)
		noError(t, err)
		faults := verify(t, folder)
		if (done.Vanished != "") != vanished || s.BackupState().Vanished != done.Vanished || (len(faults) > 0) != vanished {
			t.Errorf("got %q and the faults %q, want vanished: %v", done.Vanished, faults, vanished)
		}
	}
	for name, rotate := range map[string]func(folder string) error{
		"removed": os.RemoveAll,
		"renamed": func(folder string) error { return os.Rename(folder, folder+".old") },
	} {
		t.Run(name, func(t *testing.T) {
			folder := filepath.Join(t.TempDir(), "mail")
			backUp(t, folder, false)
			backUp(t, folder, false)
			noError(t, s.BackupChecked(folder, true))
			noError(t, rotate(folder))
			backUp(t, folder, false)
			backUp(t, folder, false)
			if s.BackupState().Damaged {
				t.Error("the new backups count as damaged")
			}
		})
	}
	for name, below := range map[string]string{"not mounted": ".", "parent not mounted": "a/b"} {
		t.Run(name, func(t *testing.T) {
			disk := t.TempDir()
			folder := filepath.Join(disk, below)
			unmount := smallDisk(t, disk, "4m")
			backUp(t, folder, false)
			unmount()
			backUp(t, folder, true)
			backUp(t, folder, true)
			noError(t, os.Remove(filepath.Join(folder, vanishedName)))
			backUp(t, folder, false)
		})
	}
	t.Run("link to another disk", func(t *testing.T) {
		link, disk := filepath.Join(t.TempDir(), "mail"), t.TempDir()
		smallDisk(t, disk, "4m")
		for _, target := range []string{disk, t.TempDir()} {
			noError(t, os.Symlink(target, link))
			backUp(t, link, false)
			noError(t, os.Remove(link))
		}
	})
	t.Run("new disk in the same place", func(t *testing.T) {
		folder := t.TempDir()
		for range 2 {
			unmount := smallDisk(t, folder, "4m")
			backUp(t, folder, false)
			backUp(t, folder, false)
			unmount()
		}
		backUp(t, folder, true)
	})
	t.Run("older backups below the mount point", func(t *testing.T) {
		folder, disk := t.TempDir(), t.TempDir()
		backUp(t, folder, false)
		smallDisk(t, disk, "4m")
		noError(t, os.CopyFS(disk, os.DirFS(folder)))
		index := filepath.Join(folder, indexName)
		list, err := readIndex(index, 1)
		noError(t, err)
		list[0].Time = list[0].Time.Add(-time.Hour)
		noError(t, writeJSON(index, list))
		mount := func() { noError(t, syscall.Mount(disk, folder, "", syscall.MS_BIND, "")) }
		mount()
		backUp(t, folder, false)
		noError(t, syscall.Unmount(folder, 0))
		backUp(t, folder, true)
		mount()
		backUp(t, folder, false)
		noError(t, syscall.Unmount(folder, 0))
	})
}

// TestRestartOnFullDisk: other programs take each byte that the store frees.
func TestRestartOnFullDisk(t *testing.T) {
	o := Options{Dir: t.TempDir(), NoMaintenance: true}
	smallDisk(t, o.Dir, "8m")
	s := open(t, o)
	account(t, s, "ada")
	for range 2 {
		s.reserve.spend()
		fillDisk(t, o.Dir)
		noError(t, s.Close())
		fillDisk(t, o.Dir)
		s = open(t, o)
	}
	noError(t, s.RemoveUser(t.Context(), named.Account(t.Context(), s, "ada"), nil))
}

// TestEraseOnFullDisk: overwriting needs no more space than deleting.
func TestEraseOnFullDisk(t *testing.T) {
	o := erasureOptions()
	o.Dir = t.TempDir()
	smallDisk(t, o.Dir, "8m")
	s := open(t, o)
	_, ada := account(t, s, "ada")
	_, bob := account(t, s, "bob")
	for n := range 200 {
		add(t, s, ada, privateMail("ada", n, 500))
	}
	fillDisk(t, o.Dir)
	noError(t, s.RemoveUser(t.Context(), named.Account(t.Context(), s, "ada"), nil))
	remains, err := s.Erase(t.Context())
	if n := textsIn(t, o.Dir, "ada"); err != nil || len(remains) > 0 || n > 0 {
		t.Errorf("got %d texts, remains %q, error %v; want none", n, remains, err)
	}
	add(t, s, bob, mail(1, 5000))
}
