package sqlite

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// checkDatabaseExists returns an error if there are large messages, but no database. A new database
// would know none of them, and its maintenance would delete them all.
func (s *Store) checkDatabaseExists(ctx context.Context, blobs blob.Store) error {
	info, err := os.Stat(s.path)
	// SQLite also takes a file of one byte for an empty one.
	isNew := errors.Is(err, os.ErrNotExist) || err == nil && info.Size() <= 1
	if !isNew || s.o.Files != nil {
		return nil
	}
	log := s.path + "-wal"
	if exists(log) && (err != nil || readMark(s.path).describes(headerOf(log))) { // a new database would overwrite it
		const text = "%s is missing or empty, but its log %s is there: " +
			"put the database back, or move the log away to begin a new store"
		return refuse(mailbox.Cannot, "open store", fmt.Sprintf(text, s.path, log))
	}
	isPartial := func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), databaseName+".partial") }
	if entries, _ := os.ReadDir(s.o.Dir); slices.ContainsFunc(entries, isPartial) {
		return refuse(mailbox.Cannot, "open store", "a restore into "+s.o.Dir+" was interrupted: empty the directory, and restore again")
	}
	for _, err := range blobs.List(ctx) {
		if err != nil {
			return err
		}
		const text = "%s is missing or empty, but %s has large messages: " +
			"put the database back, or move these messages away to begin a new store"
		return refuse(mailbox.Cannot, "open blobs", fmt.Sprintf(text, s.path, filepath.Join(s.o.Dir, blobsName)))
	}
	return nil
}

// checkBlobsMounted returns an error if the database has large messages, but their directory has never
// had one. Its disk is then probably not mounted, and new mail would be hidden when it is.
func (s *Store) checkBlobsMounted(ctx context.Context) error {
	const op = "open blobs"
	folder := filepath.Join(s.o.Dir, blobsName)
	if s.o.Files != nil || hasBlobFolders(folder) {
		return nil
	}
	return s.read(ctx, op, func(c *sqlite3.Conn) error {
		needed, err := hasRow(c, `SELECT 1 FROM bodies WHERE blob IS NOT NULL LIMIT 1`)
		if err != nil || !needed {
			return err
		}
		return refuse(mailbox.Cannot, op, fmt.Sprintf("the large messages of this mail store are not in %s: mount their disk, "+
			"or restore them. If they are lost for good, create the directory %s", folder, filepath.Join(folder, "00")))
	})
}

// hasBlobFolders reports whether folder has a subdirectory for the first two digits of blob IDs.
func hasBlobFolders(folder string) bool {
	entries, _ := os.ReadDir(folder) // opening the blobs has reported any error
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return len(e.Name()) == 2 })
}

// checkBlobsCurrent notices an older copy of the directory, such as one below the mount point of
// the disk to which the blobs were moved. It lacks messages that have arrived since it was last
// used. A blob that was lost from the right directory is older than that, and does not stop new
// mail.
func (s *Store) checkBlobsCurrent(ctx context.Context) error {
	r, loadErr := s.ownerFile().Load(ctx)
	if s.o.Files != nil || loadErr != nil { // claimBlobs reports the error
		return nil
	}
	outdated, err := s.readOne(ctx, "open blobs", func(c *sqlite3.Conn) (bool, error) {
		if r == nil {
			return s.lacksBlobSince(ctx, c, lastChange(filepath.Join(s.o.Dir, blobsName)).Add(time.Second))
		}
		h, err := historyOf(c)
		if err != nil || r.History == h || r.Store != h.Store { // after a clean stop, the record is current
			return false, err
		}
		return s.lacksBlobSince(ctx, c, r.Renewed)
	})
	if outdated {
		s.cleaner.NoteOutdated(r)
	}
	if isCorrupt(err) { // the other mail may still be readable
		return nil
	}
	return err
}

// lacksBlobSince reports whether the newest blob of a mailbox is missing, and belongs to a message that
// has arrived since the given time.
func (s *Store) lacksBlobSince(ctx context.Context, c *sqlite3.Conn, since time.Time) (bool, error) {
	const newest = `SELECT blob, max(body) FROM bodies WHERE blob IS NOT NULL GROUP BY body >> 32` // see bodyNumber
	missing := make(map[int64]bool)
	err := rows(c, newest, func(r *sqlite3.Stmt) error {
		b, err := s.blobs.Open(ctx, firstID[blob.ID](r))
		if err == nil {
			return b.Close()
		}
		if mailbox.KindOf(err) == mailbox.NonExistent {
			missing[r.Int(1)] = true
		}
		return ctx.Err()
	})
	if err != nil || len(missing) == 0 {
		return false, err
	}
	lacks := false
	err = rows(c, `SELECT body FROM messages WHERE saved >= ?`, func(r *sqlite3.Stmt) error {
		lacks = lacks || missing[r.Int(0)]
		return nil
	}, since.Unix())
	return lacks, err
}

// lastChange returns the time at which a blob was last added to a directory, or deleted from it.
func lastChange(folder string) (last time.Time) {
	entries, _ := os.ReadDir(folder) // opening the blobs has reported any error
	for _, e := range entries {
		info, err := e.Info()
		if err == nil && len(e.Name()) == 2 && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last
}
