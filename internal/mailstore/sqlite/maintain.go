package sqlite

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

// maintenanceStep is the number of rows in one step of maintenance, small enough not to delay
// writers.
const maintenanceStep = 50

// surveyEvery is the interval for tasks that read the whole store. They also run when the store is
// opened.
const surveyEvery = 24 * time.Hour

// maintain removes deleted and expired data until ctx ends.
func (s *Store) maintain(ctx context.Context) {
	tick := time.NewTicker(s.o.MaintainEvery)
	defer tick.Stop()
	var trimmed time.Time // the expunge log
	for {
		var err error
		if time.Since(time.Unix(s.surveyed.Load(), 0)).Abs() >= surveyEvery {
			err = errors.Join(s.measureFeed(ctx), s.findOrphans(ctx))
			if err == nil {
				s.surveyed.Store(time.Now().Unix())
			}
		}
		withExpungeLog := time.Since(trimmed) >= min(trimExpungedEvery, s.o.ExpungeRetention)
		if withExpungeLog {
			trimmed = time.Now()
		}
		err = errors.Join(err, s.maintainOnce(ctx, withExpungeLog))
		if err != nil && ctx.Err() == nil {
			s.o.Log.Warn().Err(err).Msg("maintenance of the mail store failed")
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-s.soon:
		}
	}
}

// clearSoon makes the next run of maintenance begin as soon as possible. It does not wait for this
// run.
func (s *Store) clearSoon() { pause.Wake(s.soon) }

// Maintain does one run of maintenance now. An open store also does this regularly
// (Options.MaintainEvery). Maintain deletes removed accounts and kept messages whose retention is
// over, the messages of deleted mailboxes that are not kept, and blobs that belong to no message. It
// also trims the feed and the expunge log, and adds missing bundles. The regular runs trim the
// expunge log only once an hour.
func (s *Store) Maintain(ctx context.Context) error {
	return s.maintainOnce(ctx, true)
}

func (s *Store) maintainOnce(ctx context.Context, withExpungeLog bool) error {
	if err := s.checkClock(ctx); err != nil {
		return err
	}
	if err := s.clearKept(ctx); err != nil {
		return err
	}
	tasks := func(list ...func(*tx) (more bool, err error)) func(context.Context) error {
		return func(ctx context.Context) error { return s.runTasks(ctx, list...) }
	}
	clearRemoved := func(t *tx) (bool, error) { return records.ClearRemoved(s.shared, t, s.cleaner.Now(t.now)) }
	list := []func(context.Context) error{
		tasks((*tx).clearHidden),
		tasks(clearRemoved),
		tasks((*tx).clearBox, (*tx).clearAccount),
		tasks((*tx).clearIndex),
		s.maintainFeed,
		tasks((*tx).addMissingBundles),
	}
	if withExpungeLog {
		list = append(list, s.trimExpunged)
	}
	return cleanup.RunAll(ctx, append(list, s.clearBlobs)...)
}

// maintainFeed trims the feed. With Options.EraseFeed, it leaves no copy of the removed events.
func (s *Store) maintainFeed(ctx context.Context) error {
	trimmed := false
	err := s.runTasks(ctx, func(t *tx) (more bool, err error) {
		before := t.w.feedSize
		more, err = t.trimFeed()
		trimmed = trimmed || t.w.feedSize < before
		return more, err
	})
	if err != nil || !trimmed || !s.o.EraseFeed {
		return err
	}
	return s.wipeLog(ctx)
}

// runTasks repeats the steps of each task until it has no more work.
func (s *Store) runTasks(ctx context.Context, tasks ...func(*tx) (more bool, err error)) error {
	for _, task := range tasks {
		for more := true; more; {
			s.wal.pace(maintenanceStep)
			var err error
			more, err = s.writeOne(ctx, "maintain", task)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Store) checkClock(ctx context.Context) error { return s.cleaner.CheckClock(ctx, s, s.system) }

// clearBox removes some messages of one deleted mailbox, and in the end its other rows.
func (t *tx) clearBox() (more bool, err error) {
	num, found := t.integer(`SELECT box FROM dead_boxes LIMIT 1`)
	if !found {
		return false, nil
	}
	var last int64
	var bodies []int64
	if err := t.rows(`SELECT uid, body FROM messages WHERE box = ? ORDER BY uid LIMIT ?`, func(r *sqlite3.Stmt) error {
		last = r.Int(0)
		bodies = append(bodies, r.Int(1))
		return nil
	}, num, maintenanceStep); err != nil {
		return false, err
	}
	if len(bodies) > 0 {
		for _, body := range bodies {
			t.release(body)
		}
		t.Exec(`DELETE FROM seen WHERE box = ? AND uid <= ?`, num, last)
		t.Exec(`DELETE FROM bundles WHERE box = ? AND last <= ?`, num, last)
		t.Exec(`DELETE FROM messages WHERE box = ? AND uid <= ?`, num, last)
		return true, nil
	}
	for _, table := range []string{"expunged", "keywords", "seen", "dead_boxes"} {
		t.Exec(`DELETE FROM `+table+` WHERE box = ?`, num)
	}
	return true, nil
}

// clearAccount removes some remaining rows of one removed account.
func (t *tx) clearAccount() (more bool, err error) {
	acct, found := t.integer(`SELECT account FROM dead_accounts LIMIT 1`)
	if !found {
		return false, nil
	}
	t.Exec(`DELETE FROM threads
		WHERE account = ?1 AND key IN (SELECT key FROM threads WHERE account = ?1 LIMIT ?2)`,
		acct, maintenanceStep)
	if t.c.Changes() == 0 {
		t.Exec(`DELETE FROM dead_accounts WHERE account = ?`, acct)
	}
	return true, nil
}

// measureFeed computes the size of the feed. The writer then keeps it up to date.
func (s *Store) measureFeed(ctx context.Context) error {
	const op = "measure feed"
	size, err := s.readOne(ctx, op, func(c *sqlite3.Conn) (int64, error) {
		return integer(c, `SELECT coalesce(sum(length(event)), 0) FROM feed`)
	})
	if err != nil {
		return err
	}
	return s.write(ctx, op, func(t *tx) error {
		t.w.feedSize = size
		return nil
	})
}

// groupFeedSize limits the feed while a durable group has not handled its events: the feed may then
// be this many times as large as Options.FeedSize. So a group without a listener never fills the
// disk.
const groupFeedSize = 4

// erasedFeedRetention replaces Options.FeedRetention with Options.EraseFeed.
const erasedFeedRetention = 10 * time.Second

// trimFeed removes some rows of the feed that are too old, or that exceed its size limit. Rows that
// a durable group needs have higher limits, except on a full disk.
func (t *tx) trimFeed() (more bool, err error) {
	o := &t.s.o
	now := t.s.cleaner.Now(t.now)
	oldest := now.Add(-o.FeedRetention).UnixMicro()
	if o.EraseFeed && !t.s.reserve.exhausted() { // on a full disk, oldest is also the limit for groups
		oldest = now.Add(-erasedFeedRetention).UnixMicro()
	}
	oldestForGroups := now.Add(-o.GroupRetention).UnixMicro()
	firstForGroups := t.firstRowForGroups()

	size := t.w.feedSize  // after the removal
	var last feedPosition // of the rows to remove
	count := 0
	stopped := false
	// The clock may have been set back, so later rows may have earlier times. Rows are removed in
	// the order of their numbers, up to the first row that must stay.
	err = t.rows(`SELECT seq, at, length(event) FROM feed ORDER BY seq LIMIT ?`, func(r *sqlite3.Stmt) error {
		p := feedPosition{seq: r.Int(0), at: r.Int(1)}
		stays := p.at >= oldest && size <= o.FeedSize
		staysForGroups := p.seq >= firstForGroups && p.at >= oldestForGroups && size <= groupFeedSize*o.FeedSize
		stopped = stopped || stays || staysForGroups
		if !stopped {
			last = p
			size -= r.Int(2)
			count++
		}
		return nil
	}, maintenanceStep)
	if err != nil || count == 0 {
		return false, err
	}
	t.Exec(`DELETE FROM feed WHERE seq <= ?`, last.seq)
	t.Exec(`UPDATE store SET feed_floor = ?, feed_floor_at = ?`, last.seq, last.at)
	if t.err == nil {
		t.w.feedSize = size
	}
	return count == maintenanceStep, nil
}

// firstRowForGroups returns the number of the first row of the feed that is kept for a durable
// group, or math.MaxInt64 if none is.
func (t *tx) firstRowForGroups() int64 {
	const none = int64(math.MaxInt64)
	const query = `SELECT coalesce(min(seq) + 1, ?) FROM feed_groups WHERE seq >= (SELECT feed_floor FROM store)`
	if t.s.reserve.exhausted() {
		return none
	}
	first, _ := t.integer(query, none)
	return first
}

// clearBlobs deletes the blobs in the table dead_blobs. For each blob it deletes first the file,
// then the row, so that a crash in between only repeats the work.
func (s *Store) clearBlobs(ctx context.Context) error {
	const op = "delete blobs"
	s.clearing.Lock() // so that a caller finds the work of another one done
	defer s.clearing.Unlock()
	if !s.keepBlobs.TryLock() {
		return nil // a backup needs the blobs: wait for the next run
	}
	defer s.keepBlobs.Unlock()
	// The writer's goroutine runs this function. The same goroutine stores the messages of drafts.
	// So a blob that has no draft now never gets a message again.
	ids, err := s.writeOne(ctx, op, func(t *tx) ([]blob.ID, error) {
		// The bodies of other recipients may have the same blob.
		t.Exec(`DELETE FROM dead_blobs WHERE EXISTS (SELECT 1 FROM bodies b WHERE b.blob = dead_blobs.blob)`)
		ids, err := collect(t.c, `SELECT blob FROM dead_blobs`, firstID[blob.ID])
		return slices.DeleteFunc(ids, s.receiver.Pending), err
	})
	if err != nil {
		return err
	}
	if len(ids) == 0 {
		_, err := s.claimBlobs(ctx)
		return err
	}
	for step := range slices.Chunk(ids, maintenanceStep) {
		deleted := false
		err := s.withHistory(ctx, func(h cleanup.History) (err error) {
			deleted, err = s.cleaner.Delete(ctx, h, step, time.Now())
			return err
		})
		if !deleted {
			return err
		}
		err = s.write(ctx, op, func(t *tx) error {
			for _, id := range step {
				t.Exec(`DELETE FROM dead_blobs WHERE blob = ?`, id[:])
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
