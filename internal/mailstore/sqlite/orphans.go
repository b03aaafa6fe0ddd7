package sqlite

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// orphanAge is the age at which maintenance puts a blob without a message in quarantine.
const orphanAge = 48 * time.Hour

const opOrphans = "find orphans"

// findOrphans quarantines blobs without a message. Such blobs are left by failed deletions, and by a
// crash between storing a blob and committing its message.
func (s *Store) findOrphans(ctx context.Context) error {
	if err := s.checkClock(ctx); err != nil {
		return err
	}
	survey, err := s.surveyBlobs(ctx, orphanAge)
	if err != nil {
		return err
	}
	_, over, err := s.quarantine(ctx, survey)
	if err != nil || len(over) == 0 {
		return err
	}
	// A damaged index would hide the messages of these blobs.
	verdict, err := s.readAll(ctx, opOrphans, `PRAGMA integrity_check(bodies)`, firstText)
	if err != nil {
		return err
	}
	if verdict[0] != "ok" {
		return refuse(mailbox.Corrupt, opOrphans, verdict[0])
	}
	return s.write(ctx, opOrphans, func(t *tx) error {
		for _, id := range over { // clearBlobs checks again that no message has them
			t.Exec(`INSERT OR IGNORE INTO dead_blobs (blob) VALUES (?)`, id[:])
		}
		return nil
	})
}

// surveyBlobs finds the orphans that have at least the given age.
func (s *Store) surveyBlobs(ctx context.Context, age time.Duration) (cleanup.Survey, error) {
	// A blob in quarantine must stay in the survey, or it would count as needed again.
	r, _ := s.ownerFile().Load(ctx) // the cleaner reports the error
	suspect := func(info blob.Info) bool {
		return age == 0 || time.Since(info.Modified) >= age || r != nil && r.Quarantined(info.ID)
	}
	return s.cleaner.Survey(ctx, suspect, func(ids []blob.ID) ([]blob.ID, error) { return s.orphansAmong(ctx, ids) })
}

// quarantine calls cleanup.Cleaner.Quarantine.
func (s *Store) quarantine(ctx context.Context, survey cleanup.Survey) (r *cleanup.Record, over []blob.ID, err error) {
	err = s.withHistory(ctx, func(h cleanup.History) (err error) {
		r, over, err = s.cleaner.Quarantine(ctx, h, survey)
		return err
	})
	return r, over, err
}

// orphansAmong returns those of the blobs that belong to no message.
func (s *Store) orphansAmong(ctx context.Context, ids []blob.ID) ([]blob.ID, error) {
	suspects, err := s.readOne(ctx, opOrphans, func(c *sqlite3.Conn) ([]blob.ID, error) { return s.unowned(c, ids) })
	if err != nil || len(suspects) == 0 {
		return nil, err
	}
	// A draft may end while its message is still being committed, if the caller of Append no longer
	// waits. The writer runs this function after that commit. So a blob that belongs to no message
	// now will never belong to one.
	return s.writeOne(ctx, opOrphans, func(t *tx) ([]blob.ID, error) { return s.unowned(t.c, suspects) })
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
