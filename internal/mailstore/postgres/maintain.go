package postgres

import (
	"context"
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/records"
)

const (
	// maintenanceStep is the number of rows that one step of maintenance changes. It is small, so
	// that writers hardly notice.
	maintenanceStep = 500
	// maintenanceLock is the advisory lock that a node holds during a step.
	maintenanceLock = 0x53746172
)

// maintain runs Maintain every Options.MaintainEvery until ctx ends.
func (s *Store) maintain(ctx context.Context) {
	// A copy of the database must find the owner's record from the start. Maintain reports errors.
	if s.cleaner.CheckClock(ctx, s, s.system) == nil {
		_, _ = s.step(ctx, (*tx).claimBlobs)
	}
	for range pause.Ticks(ctx, s.o.MaintainEvery) {
		if err := s.Maintain(ctx); err != nil && ctx.Err() == nil {
			s.o.Log.Warn().Err(err).Msg("maintenance of the mail store failed")
		}
		s.seekSpace(ctx)
	}
}

// Maintain runs the periodic maintenance now: it deletes removed accounts and kept messages whose
// retention is over, and the messages of deleted mailboxes that are not kept. It trims the feed and
// the expunge log, and deletes blobs without messages. Only one node at a time runs a step.
func (s *Store) Maintain(ctx context.Context) error {
	if err := s.cleaner.CheckClock(ctx, s, s.system); err != nil {
		return err
	}
	tasks := func(list ...func(*tx) (more bool, err error)) func(context.Context) error {
		return func(ctx context.Context) error { return s.runTasks(ctx, list...) }
	}
	return cleanup.RunAll(ctx,
		tasks((*tx).clearRemoved),
		tasks((*tx).clearKept),
		tasks((*tx).clearBox, (*tx).clearAccount),
		tasks((*tx).clearIndex),
		tasks((*tx).addUpSums),
		tasks((*tx).extendFeed),
		tasks((*tx).trimFeed),
		tasks((*tx).trimExpunged),
		s.maintainBlobs,
		s.countKept,
	)
}

// maintainBlobs deletes the blobs without messages. Each task relies on the earlier ones.
func (s *Store) maintainBlobs(ctx context.Context) error {
	err := s.runTasks(ctx, (*tx).claimBlobs, (*tx).doomBlobs, (*tx).clearBlobs, (*tx).forgetBlobs)
	if err != nil {
		return err
	}
	return s.findOrphans(ctx)
}

// runTasks repeats the steps of each task until it has no more work.
func (s *Store) runTasks(ctx context.Context, tasks ...func(*tx) (more bool, err error)) error {
	for _, task := range tasks {
		for more := true; more; {
			var err error
			// If a long transaction uses the table, the next maintenance tries again.
			more, err = s.step(ctx, task)
			if err != nil && stateOf(err) != stateLocked {
				return err
			}
		}
	}
	return nil
}

// step runs f in a separate transaction, while no other node runs a step. After an error the result
// is false.
func (s *Store) step(ctx context.Context, f func(*tx) (bool, error)) (bool, error) {
	return s.result(ctx, &request{op: "maintain"}, func(t *tx) (bool, error) {
		t.Exec(`SELECT pg_advisory_xact_lock($1)`, maintenanceLock)
		return f(t)
	})
}

// extendIdleTimeout lets this transaction wait for the blob store as long as Options.Timeout
// allows. It must not lock any rows that mail requests need.
func (t *tx) extendIdleTimeout() {
	t.Exec(fmt.Sprintf(`SET LOCAL idle_in_transaction_session_timeout = %d`, t.s.o.Timeout.Milliseconds()))
}

// ago returns a duration as an argument for statements. They subtract it from the database's time,
// because the clocks of the nodes may differ.
func ago(d time.Duration) int64 { return d.Microseconds() }

// clearRemoved deletes one removed account whose retention is over.
func (t *tx) clearRemoved() (more bool, err error) {
	return records.ClearRemoved(t.s.shared, t, t.s.cleaner.Now(t.now))
}

// clearBox removes some messages of one deleted mailbox. When no messages are left, it removes the
// last records of the mailbox.
func (t *tx) clearBox() (more bool, err error) {
	var acct, box int64
	err = t.Rows(`SELECT account, box FROM dead_boxes LIMIT 1`, records.Into(&acct, &box))
	if err != nil || box == 0 {
		return false, err
	}
	var uids, bodies []int64
	t.Exec(`SELECT 1 FROM accounts WHERE account = $1 FOR UPDATE`, acct) // the account may be gone too
	const first = `SELECT uid, body FROM messages WHERE account = $1 AND box = $2 ORDER BY uid LIMIT $3`
	if err := t.Rows(first, columns(&uids, &bodies), acct, box, maintenanceStep); err != nil {
		return false, err
	}
	if len(uids) > 0 {
		t.Exec(`DELETE FROM seen WHERE box = $1 AND uid <= $2`, box, uids[len(uids)-1])
		t.Exec(`DELETE FROM messages WHERE account = $1 AND box = $2 AND uid <= $3`, acct, box, uids[len(uids)-1])
		t.release(acct, bodies)
		return true, nil
	}
	t.Exec(`DELETE FROM expunged WHERE account = $1 AND box = $2`, acct, box)
	t.Exec(`DELETE FROM seen WHERE box = $1`, box)
	t.Exec(`DELETE FROM dead_boxes WHERE account = $1 AND box = $2`, acct, box)
	return true, nil
}

// clearAccount removes some of the remaining rows of one removed account.
func (t *tx) clearAccount() (more bool, err error) {
	var acct, cleared int64
	if err := t.Rows(`SELECT account FROM dead_accounts LIMIT 1`, records.Into(&acct)); err != nil || acct == 0 {
		return false, err
	}
	const deleteThreads = `WITH gone AS (
			DELETE FROM threads
			WHERE account = $1 AND key IN (SELECT key FROM threads WHERE account = $1 LIMIT $2)
			RETURNING 1)
		SELECT count(*) FROM gone`
	if err := t.Rows(deleteThreads, records.Into(&cleared), acct, maintenanceStep); err != nil {
		return false, err
	}
	if cleared == 0 {
		t.Exec(`DELETE FROM dead_accounts WHERE account = $1`, acct)
	}
	return true, nil
}

// trimExpunged removes some rows of the expunge log that are older than Options.ExpungeRetention.
// It raises the column floor of their mailboxes: the log is complete only after this ModSeq. It
// skips accounts that are arriving from another shard, because that shard trims their log.
func (t *tx) trimExpunged() (more bool, err error) {
	const expired = `SELECT account, box, max(modseq), count(*)
		FROM (SELECT * FROM expunged e
			WHERE at < statement_timestamp() - $1 * interval '1 microsecond'
				AND NOT EXISTS (SELECT FROM arrivals a WHERE a.account = e.account)
			ORDER BY at LIMIT $2) AS old
		GROUP BY account, box`
	var accts, boxes, modseqs []int64
	n := 0
	err = t.Rows(expired, func(r records.Row) error {
		var acct, box, modseq int64
		var count int
		err := r.Scan(&acct, &box, &modseq, &count)
		accts = append(accts, acct)
		boxes = append(boxes, box)
		modseqs = append(modseqs, modseq)
		n += count
		return err
	}, ago(t.s.o.ExpungeRetention), maintenanceStep)
	if err != nil || n == 0 {
		return false, err
	}
	const old = `unnest($1::bigint[], $2::bigint[], $3::bigint[]) AS o(account, box, modseq)`
	t.Exec(`SELECT 1 FROM `+old+` JOIN mailboxes m ON m.account = o.account AND m.box = o.box
		ORDER BY m.id FOR UPDATE OF m`, accts, boxes, modseqs)
	t.Exec(`UPDATE mailboxes m SET floor = greatest(floor, o.modseq) FROM `+old+`
		WHERE m.account = o.account AND m.box = o.box`, accts, boxes, modseqs)
	t.Exec(`DELETE FROM expunged e USING `+old+`
		WHERE e.account = o.account AND e.box = o.box AND e.modseq <= o.modseq`, accts, boxes, modseqs)
	return n == maintenanceStep, nil
}
