package sqlite

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

const opErase = "erase mail"

// chooseErasure lets SQLite overwrite the rows and pages that the next transaction frees. The zeros
// pass through the log, so on a full disk they are left to Erase.
func (w *writer) chooseErasure() error {
	zeroing := !w.s.reserve.exhausted()
	if zeroing == w.zeroing {
		return nil
	}
	pragma := `PRAGMA secure_delete = OFF`
	if zeroing {
		pragma = `PRAGMA secure_delete = ON`
	}
	if err := w.c.Exec(pragma); err != nil {
		return err
	}
	w.zeroing = zeroing
	return nil
}

// Erase completes the deletion of purged messages and deleted accounts, and overwrites all that is
// left of deleted rows in the database and its log. It reads the whole database, while the store stays
// in use. It returns a line for each place that may still have such mail.
func (s *Store) Erase(ctx context.Context) (remains []string, err error) {
	if err := s.runTasks(ctx, (*tx).clearHidden, (*tx).clearBox, (*tx).clearAccount); err != nil {
		return nil, err
	}
	if remains, err = s.eraseBlobs(ctx); err != nil {
		return nil, err
	}
	err = s.scrubDatabase(ctx)
	if isCorrupt(err) {
		remains = append(remains, "deleted text may stay in "+s.path+", which is damaged (docs/guides/damaged-store.md)")
	} else if err != nil {
		return nil, failure(opErase, err)
	}
	removeAbandonedCopies(os.TempDir())
	if err := s.wipeLog(ctx); err != nil {
		remains = append(remains, "deleted text stays in "+s.path+"-wal until the server stops: "+err.Error())
	}
	return append(remains, s.copies()...), nil
}

// eraseBlobs deletes the blobs without messages, and says why any of them stay.
func (s *Store) eraseBlobs(ctx context.Context) (remains []string, err error) {
	if err := s.clearBlobs(ctx); err != nil {
		return nil, err
	}
	waiting, err := s.readOne(ctx, opErase, func(c *sqlite3.Conn) (bool, error) { return hasRow(c, `SELECT 1 FROM dead_blobs`) })
	if err != nil || !waiting {
		return nil, err
	}
	if delay := s.cleaner.Delay(); delay != "" {
		return []string{delay}, nil
	}
	return []string{"large messages stay until the running backup or delivery has ended"}, nil
}

// copies returns a line for each known copy of the store.
func (s *Store) copies() (lines []string) {
	for _, use := range s.backupRecord().folders() {
		lines = append(lines, "the earlier backups in "+use.Folder+" keep their mail until you delete them, or later ones replace them (--keep)")
	}
	paths := slices.Concat(s.earlierFolders(), s.DamagedLogs(), []string{s.path + "-wal.replaced"})
	for _, path := range paths {
		if exists(path) {
			lines = append(lines, filepath.Clean(path)+" keeps its mail until you delete it")
		}
	}
	return lines
}

// wipeLog empties the write-ahead log, which has earlier versions of pages.
func (s *Store) wipeLog(ctx context.Context) error {
	if s.wal.pins.Load() > 0 { // the writer would wait for it in vain
		return errors.New("a backup or another erasure is running")
	}
	w := s.writer
	done := make(chan error, 1)
	select {
	case w.idle <- func() { done <- w.wipeLog() }:
		return <-done
	case <-w.exited:
		return errClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *writer) wipeLog() error {
	if w.c == nil {
		return w.trouble()
	}
	if err := w.refusal(); err != nil {
		return err
	}
	path := w.s.path + "-wal"
	before, err := os.Stat(path)
	if err != nil {
		return err
	}
	if err := w.s.wal.empty(w.c); err != nil {
		return err
	}
	return extend(path, min(before.Size(), w.s.wal.preallocated()))
}
