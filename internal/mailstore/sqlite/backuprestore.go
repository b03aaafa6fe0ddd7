package sqlite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	blobfs "github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

const opRestore = "restore backup"

// Restore writes the last backup that was made at the given time or before it into a new data
// directory. A zero time selects the newest backup. Restore returns the time of the backup.
//
// Clients have already seen newer UIDs and ModSeqs than those in the backup. When a store opens the
// data directory, it continues with numbers far ahead, see jump.
//
// If messages are missing or damaged in the backup, Restore restores everything else, and the
// error is a *mailstore.Damage. So it does for a copy of a data directory without its last commits;
// then the error wraps cleanup.ErrLostLog. The routes are always those of the newest backup; if they
// cannot be restored, the error wraps ErrLostRoutes.
func (f *Backups) Restore(ctx context.Context, at time.Time, dir string) (time.Time, error) {
	e, err := f.at(at)
	if err != nil {
		return time.Time{}, err
	}
	if list, err := os.ReadDir(dir); err == nil && len(list) > 0 {
		return time.Time{}, refuse(mailbox.AlreadyExists, opRestore, dir+" is not empty")
	}
	files, err := blobfs.OS(filepath.Join(dir, blobsName)) // this also creates dir
	if err != nil {
		return time.Time{}, failure(opRestore, err)
	}
	damage := new(mailstore.Damage)
	lost := false
	var routesErr error
	err = atomicfile.Fill(filepath.Join(dir, databaseName), func(file *os.File) (err error) {
		if f.db == nil {
			lost, err = copyStore(ctx, file, f.file, e.Size)
		} else {
			err = f.writeDatabase(ctx, e, file)
		}
		if err != nil {
			return err
		}
		if err := f.restoreBodies(ctx, file.Name(), files, damage); err != nil {
			return err
		}
		routesErr = f.restoreRoutes(dir) // before the database gets its name, and lets a server start
		return nil
	})
	if err != nil {
		_ = os.Remove(filepath.Join(dir, blobsName)) // only if it is empty; it would block the next attempt
		return e.Time, failure(opRestore, err)
	}
	if err := errors.Join(atomicfile.SyncParents(dir), f.checkRestored(ctx, dir, damage)); err != nil {
		return e.Time, failure(opRestore, err)
	}
	var losses []error
	if routesErr != nil {
		losses = append(losses, fmt.Errorf("%w: %w", ErrLostRoutes, routesErr))
	}
	if lost {
		losses = append(losses, cleanup.ErrLostLog)
	}
	if damage.Count() > 0 {
		losses = append(losses, damage)
	}
	return e.Time, errors.Join(losses...)
}

// checkRestored adds the damaged messages of a restored database to damage. The store may have had them
// when it was saved. Damaged pages are an error.
func (f *Backups) checkRestored(ctx context.Context, dir string, damage *mailstore.Damage) error {
	codec, err := incoming.NewCodec(false)
	if err != nil {
		return err
	}
	defer codec.Close()
	return withDatabase(ctx, filepath.Join(dir, databaseName), func(c *sqlite3.Conn) error {
		if f.db == nil { // a copy of a data directory has no checksums
			fault, err := structuralDamage(c)
			if err != nil {
				return err
			}
			if fault != "" {
				text := "the copy is in " + dir + ", but its database is damaged (docs/guides/damaged-store.md): " + fault
				return refuse(mailbox.Corrupt, opRestore, text)
			}
		}
		hasPacked, err := hasRow(c, `SELECT 1 FROM sqlite_schema WHERE name = 'packed'`)
		if err != nil {
			return err
		}
		if !hasPacked { // the bodies of such an old store are readable only after its migration
			return addBrokenReferences(c, damage)
		}
		return addDamagedBodies(ctx, c, codec, damage)
	})
}

// at returns the last backup that was made at the given time or before it.
func (f *Backups) at(t time.Time) (backupEntry, error) {
	for _, e := range slices.Backward(f.list) {
		if t.IsZero() || !e.Time.After(t) {
			return e, nil
		}
	}
	first := f.list[0].Time.Local().Format(time.DateTime)
	text := fmt.Sprintf("the first backup in %s is of %s", f.dir, first)
	return backupEntry{}, refuse(mailbox.NonExistent, opRestore, text)
}

// writeDatabase writes the database of a backup: the newest one, with all later changes undone.
func (f *Backups) writeDatabase(ctx context.Context, e backupEntry, file *os.File) error {
	newest := io.NewSectionReader(f.file, 0, f.newest().Size)
	if _, err := io.Copy(file, &contextReader{ctx, newest}); err != nil {
		return err
	}
	ignoreBlob := func(blob.ID, [16]byte) error { return nil }
	var writeErr error // f.changes would report it as damage of the backup
	restorePage := func(number int64, content []byte) error {
		_, err := file.WriteAt(content, (number-1)*int64(len(content)))
		writeErr = errors.Join(err, ctx.Err())
		return writeErr
	}
	for _, undone := range slices.Backward(f.earlier()) {
		if undone.Number < e.Number {
			break
		}
		if err := f.changes(undone, ignoreBlob, restorePage); err != nil {
			return cmp.Or(writeErr, err)
		}
	}
	if err := file.Truncate(e.Size); err != nil {
		return err
	}
	if f.lacksIndex {
		return f.checkUnindexed()
	}
	sum, err := hashDatabase(ctx, file, e.Size)
	if err == nil && sum != e.Hash {
		return refuse(mailbox.Corrupt, opRestore, `the backup is damaged: "imapd backup verify" names the files`)
	}
	return err
}

// restoreBodies copies the bodies of a restored database, and adds the faulty ones to damage.
func (f *Backups) restoreBodies(ctx context.Context, database string, files blobfs.Files, damage *mailstore.Damage) (err error) {
	const together = 16 // each copy waits for the disk
	var copier blobCopier
	if copier.from, err = f.readBodies(); err != nil {
		return err
	}
	if copier.to, err = blobfs.Open(files); err != nil {
		return err
	}
	if copier.codec, err = incoming.NewCodec(false); err != nil {
		return err
	}
	defer copier.codec.Close()
	c, err := sqlite3.Open(database, vfsUnlocked)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	var mu sync.Mutex // guards faults
	faults := make(map[blob.ID]string)
	work, ctx := errgroup.WithContext(ctx)
	work.SetLimit(together)
	listErr := eachNeededBlob(c, func(ref neededBlob) error {
		work.Go(func() error {
			_, fault, err := copier.copy(ctx, ref)
			if fault != "" {
				mu.Lock()
				defer mu.Unlock()
				faults[ref.id] = fault
			}
			return err
		})
		return ctx.Err()
	})
	if err := work.Wait(); err != nil { // also the reason for listErr
		return err
	}
	if listErr != nil || len(faults) == 0 {
		return listErr
	}
	describeDamage(c, faults, damage)
	return nil
}

// readBodies opens the bodies of the directory for reading.
func (f *Backups) readBodies() (blob.Store, error) {
	files, err := f.readOnly()
	if err != nil {
		return nil, err
	}
	return blobfs.Open(files)
}

func (f *Backups) readOnly() (blobfs.Files, error) {
	files, err := blobfs.OS(filepath.Join(f.dir, blobsName))
	return readOnlyFiles{files}, err
}

// readOnlyFiles are the bodies of a backup for a store that reads it. Nothing changes them: Remove
// leaves a file as it is, and ReadDir finds no files, so that the store looks for none without a
// message.
type readOnlyFiles struct{ blobfs.Files }

func (readOnlyFiles) Mkdir(string) error                    { return nil }
func (readOnlyFiles) SyncDir(string) error                  { return nil }
func (readOnlyFiles) ReadDir(string) ([]fs.DirEntry, error) { return nil, nil }
func (readOnlyFiles) Create(string) (blobfs.File, error)    { return nil, syscall.EROFS }
func (readOnlyFiles) Rename(string, string) error           { return syscall.EROFS }
func (readOnlyFiles) Remove(string) error                   { return nil }
