package sqlite

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// copyDatabaseFile copies the database of a store that no process has open. After a crash, and in a
// snapshot, the last commits are only in its log. The copy gets them too, and needs no log. lost means
// that it lacks commits which the store has acknowledged.
func copyDatabaseFile(ctx context.Context, to *os.File, from *os.File, size int64) (lost bool, err error) {
	if _, err := io.Copy(to, &contextReader{ctx, io.NewSectionReader(from, 0, size)}); err != nil {
		return false, err
	}
	mark := readMark(from.Name())
	if lost, err = applyLog(ctx, to.Name(), from.Name()+"-wal", mark); err != nil {
		return false, err
	}
	if _, err := to.WriteAt([]byte{1, 1}, journalField); err != nil {
		return false, err
	}
	return lost || exists(from.Name()+pendingLogSuffix) || lacksCommits(ctx, to.Name(), from.Name(), mark), nil
}

// An unfitLogError means that the log of a copy belongs to another state of its database.
type unfitLogError struct{ error }

func (e unfitLogError) Unwrap() error { return e.error }

// applyLog moves the commits of a log, which stays as it is, into the copy of its database. It takes
// the same precautions as opening a store.
func applyLog(ctx context.Context, database, log string, mark *logMark) (lost bool, err error) {
	if info, err := os.Stat(log); errors.Is(err, os.ErrNotExist) || err == nil && info.Size() == 0 {
		return false, nil
	}
	defer func() {
		for _, suffix := range []string{"-wal", pendingLogSuffix, tornLogSuffix} {
			err = errors.Join(err, os.RemoveAll(database+suffix))
		}
	}()
	if err := copyFile(ctx, database+"-wal", log); err != nil {
		return false, err
	}
	s := &Store{folder: &folder{o: Options{Dir: filepath.Dir(log)}.withDefaults(), path: database}}
	if err := s.repairLog(); err != nil {
		return false, err
	}
	if err := s.checkLogFits(mark); err != nil {
		if mailbox.KindOf(err) == mailbox.Cannot { // name the original
			err = unfitLogError{refuseLog(log, "if it belongs to another "+databaseName+", move it away")}
		}
		return false, err
	}
	c, err := sqlite3.Open(database, vfsExclusive)
	if err != nil {
		return false, err
	}
	err = c.Exec(`PRAGMA wal_checkpoint(TRUNCATE)`)
	return exists(database + pendingLogSuffix), errors.Join(err, c.Close())
}

func copyFile(ctx context.Context, to, from string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	copied, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(copied, &contextReader{ctx, source})
	return errors.Join(err, copied.Close())
}

// lacksCommits reports whether a copy is behind the mark of the original, which may be nil, or behind
// the record beside the original's blobs. A damaged database is reported by those who read it.
func lacksCommits(ctx context.Context, copied, original string, mark *logMark) bool {
	c, err := sqlite3.OpenWithoutLog(copied, vfsUnlocked)
	if err != nil {
		return false
	}
	defer c.Close()
	h, err := historyOf(c)
	if err != nil {
		return false
	}
	r, _ := ownerFile(filepath.Join(filepath.Dir(original), blobsName, ownerName)).Load(ctx) // a damaged one proves nothing
	switch {
	case mark.sameLine(h) && h.Position < mark.position:
		return true
	case r == nil:
		return false
	case r.Open && r.Store == h.Store && r.Line == h.Line && !mark.sameLine(h) && !exists(original+"-wal"):
		return true // nothing shows what the log had
	}
	return r.RoleOf(h, r.Renewed) == cleanup.OlderCopy
}

// copyStore is like copyDatabaseFile. The version that has written the original can open the copy.
// The copy continues with numbers far ahead, see jump.
func copyStore(ctx context.Context, to *os.File, from *os.File, size int64) (lost bool, err error) {
	if lost, err = copyDatabaseFile(ctx, to, from, size); err != nil {
		return false, err
	}
	return lost, withDatabase(ctx, to.Name(), func(c *sqlite3.Conn) error {
		if err := c.Exec(`BEGIN IMMEDIATE`); err != nil {
			return err
		}
		if err := jump(c); err != nil { // closing c ends the transaction
			return err
		}
		return c.Exec(`COMMIT`)
	})
}
