package sqlite

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/mailstore"
)

const (
	// stateName is a file in the data directory with the backupRecord.
	stateName = "last-backup.json"
	// vanishedName is a file in a directory that lacks its earlier backups. It is there and not in
	// the data directory, so that mounting the right disk ends the problem.
	vanishedName = "earlier-backups-missing"
	// maxFolders limits backupRecord.Used, for scripts that begin a directory every day.
	maxFolders = 8
)

// A backupRecord is the stored state of the backups of a store.
type backupRecord struct {
	mailstore.BackupState
	Used []folderUse `json:"used,omitempty"` // the most recent last
}

// A folderUse describes a directory after the last backup to it.
type folderUse struct {
	Folder string     `json:"folder"`
	Time   time.Time  `json:"time"`
	Disk   fileSystem `json:"disk,omitzero"`
}

// A fileSystem is the disk of a directory.
type fileSystem struct {
	MountPoint string `json:"mount_point"` // empty if it is not known
}

// backupRecord reads the record. If that fails, there was no backup as far as the store knows.
func (s *Store) backupRecord() (r backupRecord) {
	b, err := os.ReadFile(filepath.Join(s.o.Dir, stateName))
	if err != nil || json.Unmarshal(b, &r) != nil {
		return backupRecord{}
	}
	return r
}

// folders returns the directories that have got backups. Earlier versions record only the last one.
func (r backupRecord) folders() []folderUse {
	if len(r.Used) == 0 && r.Folder != "" {
		return []folderUse{{Folder: r.Folder, Time: r.Time}}
	}
	return r.Used
}

// BackupState implements mailstore.Backuper.
func (s *Store) BackupState() mailstore.BackupState { return s.backupRecord().BackupState }

// backedUp records a complete backup.
func (s *Store) backedUp(f *Backups, done mailstore.Backup) error {
	folder := filepath.Clean(f.dir)
	was := s.backupRecord()
	r := backupRecord{
		Folder: folder, Time: done.Time, Damaged: done.Damaged, Vanished: done.Vanished,
	}
	begunAgain := f.newest().Number == 1
	if was.Damaged && was.Folder == folder && !begunAgain {
		r.Damaged = true // a new backup does not repair the old files
	}
	r.Used = slices.DeleteFunc(was.folders(), func(use folderUse) bool { return use.Folder == folder })
	r.Used = append(r.Used, folderUse{Folder: folder, Time: done.Time, Disk: fileSystemOf(folder)})
	r.Used = r.Used[max(len(r.Used)-maxFolders, 0):]
	return writeJSON(filepath.Join(s.o.Dir, stateName), r)
}

// BackupChecked implements mailstore.Backuper.
func (s *Store) BackupChecked(folder string, damaged bool) error {
	r := s.backupRecord()
	was := r.BackupState
	if was.Folder != filepath.Clean(folder) {
		return nil
	}
	r.Damaged = damaged
	r.Vanished = (&Backups{dir: folder}).Vanished()
	if r.BackupState == was {
		return nil
	}
	return writeJSON(filepath.Join(s.o.Dir, stateName), r)
}

// deviceOf returns the number of a directory's file system, or 0.
func deviceOf(folder string) uint64 {
	var info syscall.Stat_t
	if syscall.Stat(folder, &info) != nil {
		return 0
	}
	return uint64(info.Dev)
}

// fileSystemOf describes the file system of a directory.
func fileSystemOf(folder string) fileSystem {
	path, err := filepath.EvalSymlinks(folder)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err != nil {
		return fileSystem{}
	}
	device := deviceOf(path)
	for filepath.Dir(path) != path && deviceOf(filepath.Dir(path)) == device {
		path = filepath.Dir(path)
	}
	return fileSystem{MountPoint: path}
}

// isUnmountedFrom reports whether a directory that was on this file system is now on the one below its
// mount point.
func (fs fileSystem) isUnmountedFrom(folder string) bool {
	now := fileSystemOf(folder)
	if fs.MountPoint == "" || now.MountPoint == "" || fileSystemOf(fs.MountPoint) == fs {
		return false
	}
	path, err := filepath.Rel(now.MountPoint, fs.MountPoint)
	return err == nil && filepath.IsLocal(path)
}

// noticeVanished leaves a note in a directory that lacks the backups which the store has made
// there. The new backup is made all the same: it is better than none.
func (s *Store) noticeVanished(f *Backups) error {
	used := s.backupRecord().folders()
	i := slices.IndexFunc(used, func(use folderUse) bool { return use.Folder == filepath.Clean(f.dir) })
	if i < 0 || !used[i].isMissingFrom(f) {
		return nil
	}
	text := fmt.Sprintf("The backups up to %s were not in this directory.\n", used[i].Time.Format(time.RFC3339))
	return atomicfile.Write(filepath.Join(f.dir, vanishedName), []byte(text), 0o600)
}

// isMissingFrom reports whether the directory lacks the backups of this use because their disk is not
// mounted. An empty directory on the same disk, or on another one in its place, is the operator's
// choice: scripts rename and remove directories, and disks take turns.
func (u folderUse) isMissingFrom(f *Backups) bool {
	movedHere := len(f.list) > 0 && !f.newest().Time.Before(u.Time)
	return u.Disk.isUnmountedFrom(f.dir) && !movedHere
}

// Vanished returns the text for mailstore.Backup.Vanished. Verify reports it as a fault.
func (f *Backups) Vanished() string {
	note := filepath.Join(f.dir, vanishedName)
	if !exists(note) {
		return ""
	}
	return "the earlier backups in " + f.dir + " are gone: mount their disk; if you have removed it yourself, delete " + note
}
