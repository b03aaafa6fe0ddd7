package sqlite

import (
	"context"
	"math"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

// trimExpungedEvery is the interval for trimming the expunge log, which reads a page for each
// mailbox.
const trimExpungedEvery = time.Hour

// expiredExpunges selects the mailboxes after ?1 whose log begins with rows from before the time ?2,
// each with the ModSeq of the last of these rows. The table has no index by time, so the query skips
// from one mailbox to the next, and reads each up to the first row that must stay. Later rows stay
// too, even if a clock that was set back has given them earlier times.
const expiredExpunges = `
	WITH RECURSIVE logged(box) AS (
		SELECT min(box) FROM expunged WHERE box > ?1
		UNION ALL
		SELECT (SELECT min(box) FROM expunged WHERE box > logged.box) FROM logged WHERE box IS NOT NULL
	)
	SELECT box, (
		SELECT max(modseq) FROM expunged WHERE box = logged.box AND modseq < coalesce(
			(SELECT modseq FROM expunged WHERE box = logged.box AND at >= ?2 ORDER BY modseq LIMIT 1),
			?3)
	)
	FROM logged
	WHERE (SELECT at FROM expunged WHERE box = logged.box ORDER BY modseq LIMIT 1) < ?2
	LIMIT ?4`

// trimExpunged removes expired rows of the expunge log. For each mailbox it also records the ModSeq
// after which the log is now complete (the column floor). It looks for expired rows without the
// writer.
func (s *Store) trimExpunged(ctx context.Context) error {
	const op = "trim expunge log"
	const aboveAllModSeqs = int64(math.MaxInt64)
	type expired struct{ box, modseq int64 }
	scan := func(r *sqlite3.Stmt) expired { return expired{box: r.Int(0), modseq: r.Int(1)} }

	before := s.cleaner.Now(time.Now()).Add(-s.o.ExpungeRetention).Unix()
	var lastBox int64
	for {
		list, err := s.readAll(ctx, op, expiredExpunges, scan, lastBox, before, aboveAllModSeqs, maintenanceStep)
		if err != nil {
			return err
		}
		for _, e := range list {
			err := s.write(ctx, op, func(t *tx) error {
				t.Exec(`UPDATE mailboxes SET floor = max(floor, ?) WHERE box = ?`, e.modseq, e.box)
				t.Exec(`DELETE FROM expunged WHERE box = ? AND modseq <= ?`, e.box, e.modseq)
				return nil
			})
			if err != nil {
				return err
			}
			lastBox = e.box
		}
		if len(list) < maintenanceStep {
			return nil
		}
	}
}
