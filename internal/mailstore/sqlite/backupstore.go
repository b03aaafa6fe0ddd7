package sqlite

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/filelock"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

// A BackupStore is a backup that was opened to read from it. Changes are lost when it is closed.
type BackupStore struct {
	*Store
	backups   *Backups
	salvage   bool // repair the copy as far as possible, see salvageCopy
	temp      string
	inUse     *filelock.File // see inUseName; may be nil
	omissions *[]string      // a pointer, so that the type stays comparable
}

// OpenBackupStore opens a backup, chosen as by Restore. The backup itself stays as it is: its
// database is copied, usually within the directory, and the copy is deleted by Close.
func OpenBackupStore(ctx context.Context, folder string, at time.Time) (_ *BackupStore, err error) {
	s := &BackupStore{salvage: true}
	if s.backups, err = OpenBackups(folder); err != nil {
		return nil, err
	}
	if err := s.open(ctx, at); err != nil {
		return nil, failure(opRestore, errors.Join(err, s.Close()))
	}
	return s, nil
}

// Omissions returns a line for each part of the original store that is known to be missing, although
// reading the backup yields no error.
func (s *BackupStore) Omissions() []string { return *s.omissions }

// open opens a copy in the directory, or else in the system's directory for temporary files.
func (s *BackupStore) open(ctx context.Context, at time.Time) error {
	e, err := s.backups.at(at)
	if err != nil {
		return err
	}
	// The directory is locked, so an existing copy is left by a process that was killed.
	temp := filepath.Join(s.backups.dir, "reading")
	if os.RemoveAll(temp) == nil && os.Mkdir(temp, 0o700) == nil {
		s.temp = temp
		if err := s.openCopy(ctx, e); !diskFull(err) {
			return err
		}
		if err := s.closeCopy(); err != nil {
			return err
		}
	}
	removeAbandonedCopies(os.TempDir())
	if s.temp, err = os.MkdirTemp("", tempPrefix); err != nil {
		return err
	}
	if s.inUse, err = filelock.Open(filepath.Join(s.temp, inUseName), os.ErrExist); err != nil {
		return err
	}
	return s.openCopy(ctx, e)
}

const (
	// tempPrefix begins the name of a copy in the directory for temporary files.
	tempPrefix = "imapd-backup-"
	// inUseName is a file in such a copy, which its process keeps locked.
	inUseName = "in-use"
)

// removeAbandonedCopies removes the copies in dir whose processes were killed. They have all the mail.
func removeAbandonedCopies(dir string) {
	databases, _ := filepath.Glob(filepath.Join(dir, tempPrefix+"*", databaseName+"*")) // made after the lock
	for _, database := range databases {
		temp := filepath.Dir(database)
		path := filepath.Join(temp, inUseName)
		if !exists(path) {
			continue
		}
		if abandoned, err := filelock.Open(path, os.ErrExist); err == nil {
			_ = errors.Join(os.RemoveAll(temp), abandoned.Close()) // the next copy tries again
		}
	}
}

// openCopy copies the database of a backup to s.temp, and opens it there. The copy will not become the
// store of a server, so it needs no jump, which fails on damaged pages.
func (s *BackupStore) openCopy(ctx context.Context, e backupEntry) error {
	f := s.backups
	path := filepath.Join(s.temp, databaseName)
	lost := false
	err := atomicfile.Fill(path, func(file *os.File) (err error) {
		if f.db != nil {
			return f.writeDatabase(ctx, e, file)
		}
		lost, err = copyDatabaseFile(ctx, file, f.file, e.Size)
		return err
	})
	if err != nil {
		return err
	}
	s.omissions = new([]string)
	if s.salvage && f.db == nil { // BackUp refuses a damaged database
		if *s.omissions, err = salvageCopy(ctx, path); err != nil {
			return err
		}
	}
	if lost {
		*s.omissions = append(*s.omissions, cleanup.ErrLostLog.Error())
	}
	err = withDatabase(ctx, path, func(c *sqlite3.Conn) error {
		return c.Exec(fmt.Sprintf(`PRAGMA application_id = %d`, applicationID))
	})
	if err != nil {
		return err
	}
	files, err := f.readOnly()
	if err != nil {
		return err
	}
	const forever = math.MaxInt64 // deleted mail and removed users of any age can be restored
	s.Store, err = Open(ctx, Options{
		Dir: s.temp, Files: files, Reserve: -1, NoMaintenance: true, RemovedRetention: forever, DeletedRetention: forever,
		CheckpointSize: 256 << 10, // hardly anything is written
	})
	return err
}

// withDatabase calls f with a connection to a database that has no log, and that nobody else uses.
func withDatabase(ctx context.Context, path string, f func(*sqlite3.Conn) error) (err error) {
	c, err := sqlite3.Open(path, vfsUnlocked)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	defer context.AfterFunc(ctx, c.Interrupt)()
	return f(c)
}

// Close implements mailstore.Store.
func (s *BackupStore) Close() error { return errors.Join(s.closeCopy(), s.backups.Close()) }

// closeCopy closes and deletes the copied database.
func (s *BackupStore) closeCopy() error {
	var errs []error
	if s.Store != nil {
		errs = append(errs, s.Store.Close())
	}
	if s.temp != "" {
		errs = append(errs, os.RemoveAll(s.temp))
	}
	if s.inUse != nil {
		errs = append(errs, s.inUse.Close())
		s.inUse = nil
	}
	return errors.Join(errs...)
}
