package postgres

import (
	"context"
	"fmt"

	"github.com/starling-mail/starling/internal/mailstore/records"
)

// Erase completes the deletion of purged messages and deleted accounts, as far as that is possible
// now. It returns a line for each part of them that remains.
func (s *Store) Erase(ctx context.Context) (remains []string, err error) {
	if err := s.cleaner.CheckClock(ctx, s, s.system); err != nil {
		return nil, err
	}
	err = s.runTasks(ctx, (*tx).clearBox, (*tx).clearAccount, (*tx).claimBlobs, (*tx).doomBlobs, (*tx).clearBlobs)
	if err != nil {
		return nil, err
	}
	const query = `SELECT EXISTS (SELECT FROM dead_blobs WHERE state < $1)`
	waiting := false
	if err := s.rows(ctx, "erase mail", query, records.Into(&waiting), blobDeleted); err != nil {
		return nil, err
	}
	if waiting {
		delay := s.cleaner.Delay()
		if delay == "" {
			delay = fmt.Sprintf("large messages stay for %v (store.postgres.body_grace); then a running node deletes them", s.o.BodyGrace)
		}
		remains = append(remains, delay)
	}
	return append(remains, "PostgreSQL keeps deleted rows in its files until VACUUM FULL, and in its backups and WAL archives"), nil
}
