package postgres

import (
	"context"
	"sync/atomic"
)

// fullDisks records where this node last found no space.
type fullDisks struct {
	database atomic.Bool
	blobs    atomic.Bool // the shared directory, or the temporary files of uploads to S3
}

// Trouble implements mailstore.Operation.
func (s *Store) Trouble() string {
	switch {
	case s.full.database.Load():
		return "mail cannot be stored: no space left on the disk of the database"
	case s.full.blobs.Load():
		return "large messages cannot be stored: no space left in the shared directory, or with S3 in server.data_dir"
	}
	return ""
}

// noteFull records that a disk is full, and logs this once.
func (s *Store) noteFull(disk *atomic.Bool, cause error) {
	wasFull := disk.Swap(true)
	if !wasFull {
		s.o.Log.Error().Err(cause).Msg(s.Trouble())
	}
}

// noteSpace records that a disk has space, and logs this if it was full.
func (s *Store) noteSpace(disk *atomic.Bool) {
	wasFull := disk.Swap(false)
	if wasFull {
		s.o.Log.Info().Msg("the disk has space again")
	}
}

// seekSpace finds out whether a full disk of the database has space again. Small changes succeed
// also on a full disk, so they do not show this.
func (s *Store) seekSpace(ctx context.Context) {
	if !s.full.database.Load() {
		return
	}
	_, err := s.step(ctx, func(t *tx) (bool, error) {
		t.Exec(`CREATE UNLOGGED TABLE space AS
			SELECT repeat('x', 1000) AS filler FROM generate_series(1, 16000)`) // 16 MB
		t.Exec(`DROP TABLE space`)
		return false, nil
	})
	if err == nil {
		s.noteSpace(&s.full.database)
	}
}
