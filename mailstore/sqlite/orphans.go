package sqlite

import (
	"context"
	"time"

	"github.com/starling-mail/starling/blob"
	"github.com/starling-mail/starling/mailstore/sqlite/sqlite3"
)

// orphanAge is the age at which a blob without a message is deleted. An administrator may open an
// older copy of the database for a while: the blobs of recent messages have no message in that
// copy, but must stay.
const orphanAge = 48 * time.Hour

// findOrphans marks blobs without a message for deletion. Such blobs are left by failed deletions,
// and by a crash between storing a blob and committing its message.
func (s *Store) findOrphans(ctx context.Context) error {
	var ids []blob.ID
	for info, err := range s.blobs.List(ctx) {
		if err != nil {
			return err
		}
		if time.Since(info.Modified) < orphanAge {
			continue
		}
		ids = append(ids, info.ID)
		if len(ids) == maintenanceStep {
			if err := s.markOrphans(ctx, ids); err != nil {
				return err
			}
			ids = nil
		}
	}
	return s.markOrphans(ctx, ids)
}

// markOrphans marks those of the blobs for deletion that belong to no message.
func (s *Store) markOrphans(ctx context.Context, ids []blob.ID) error {
	const op = "find orphans"
	suspects, err := readOne(ctx, s, op, func(c *sqlite3.Conn) ([]blob.ID, error) { return s.unowned(c, ids) })
	if err != nil || len(suspects) == 0 {
		return err
	}
	// A draft may end while its message is still being committed, if the caller of Append no longer
	// waits. The writer runs this function after that commit. So a blob that belongs to no message
	// now will never belong to one.
	return s.write(ctx, op, func(t *tx) error {
		orphans, err := s.unowned(t.c, suspects)
		for _, id := range orphans {
			t.Exec(`INSERT INTO dead_blobs (blob) VALUES (?)`, id[:])
		}
		return err
	})
}

// unowned returns those blobs that belong to no message and no draft, and are not marked for
// deletion.
func (s *Store) unowned(c *sqlite3.Conn, ids []blob.ID) (lost []blob.ID, err error) {
	const query = `SELECT 1 FROM bodies WHERE blob = ?1
		UNION ALL SELECT 1 FROM dead_blobs WHERE blob = ?1`
	for _, id := range ids {
		// This must come before the query: the blob of a stored draft has its row in bodies before
		// the draft ends.
		if s.receiver.Pending(id) {
			continue
		}
		owned, err := hasRow(c, query, id[:])
		if err != nil {
			return nil, err
		}
		if !owned {
			lost = append(lost, id)
		}
	}
	return lost, nil
}
