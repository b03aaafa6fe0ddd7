package postgres

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// The feed has partitions by time. One partition always covers the current time.
const (
	// feedParts is the number of partitions into which Options.FeedRetention is divided. A
	// partition is dropped as a whole, so its first rows are kept longer than that, by up to the
	// time span of one partition.
	feedParts = 7
	// minFeedPart is the shortest time span of a partition.
	minFeedPart = time.Second
	// feedAhead is how many partitions are created in advance.
	feedAhead = 2
	// feedLockTimeout limits how long writers wait while a partition is dropped.
	feedLockTimeout = 100 * time.Millisecond
)

// realParts lists the partitions that exist, as rows of feed_parts. The first one may begin at
// MINVALUE.
const realParts = `SELECT c.relname::text AS name,
		coalesce(substring(b from 'FROM \(''([^'']+)')::timestamptz, '-infinity') AS since,
		substring(b from 'TO \(''([^'']+)')::timestamptz AS until
	FROM pg_inherits i JOIN pg_class c ON c.oid = i.inhrelid, pg_get_expr(c.relpartbound, c.oid) AS b
	WHERE i.inhparent = 'feed'::regclass AND b LIKE '%TO (''%'`

// listParts corrects the table feed_parts. After a move by logical replication it has partitions that
// exist only on the old server.
func (t *tx) listParts() {
	t.Exec(`DELETE FROM feed_parts WHERE (name, since, until) NOT IN (` + realParts + `)`)
	t.Exec(`INSERT INTO feed_parts (name, since, until) ` + realParts + ` ON CONFLICT DO NOTHING`)
}

// partOwner selects the role that owns the tables if the node logs in as another member of it, and may give
// it a new partition. Otherwise the value is empty, and the partition stays with the node's role.
const partOwner = `coalesce((SELECT relowner::regrole::text FROM pg_class
	WHERE oid = 'feed'::regclass AND pg_get_userbyid(relowner) <> current_user
		AND has_schema_privilege(relowner, current_schema(), 'CREATE')
		AND pg_has_role(relowner, CASE WHEN current_setting('server_version_num')::int < 160000 THEN 'MEMBER' ELSE 'SET' END)), '')`

// extendFeed creates the partitions that are needed now and next. Writers do not wait for it,
// because attaching an empty table does not lock them out.
func (t *tx) extendFeed() (more bool, err error) {
	t.listParts()
	const query = `SELECT n.now,
			EXISTS (SELECT FROM feed_parts WHERE since <= n.now AND until > n.now),
			(SELECT max(until) FROM feed_parts WHERE until <= n.now),
			(SELECT min(since) FROM feed_parts WHERE since > n.now),
			(SELECT max(until) FROM feed_parts),
			` + partOwner + `
		FROM (SELECT clock_timestamp() AS now) AS n`
	var (
		now     time.Time
		covered bool       // a partition covers now
		before  *time.Time // end of the partition before now
		after   *time.Time // start of the partition after now
		last    *time.Time // end of the last partition
		owner   string
	)
	if err := t.Rows(query, records.Into(&now, &covered, &before, &after, &last, &owner)); err != nil {
		return false, err
	}
	part := max(t.s.o.FeedRetention/feedParts, minFeedPart).Truncate(time.Microsecond)
	if !covered {
		from := now.Truncate(time.Second)
		if before != nil && before.After(from) {
			from = *before
		}
		until := from.Add(part)
		if after != nil && after.Before(until) {
			until = *after
		}
		t.makePart(from, until, owner)
		if last == nil || last.Before(until) {
			last = &until
		}
	}
	for from := *last; from.Before(now.Add(feedAhead * part)); from = from.Add(part) {
		t.makePart(from, from.Add(part), owner)
	}
	return false, nil
}

// makePart queues the statements that create a partition. owner is the value of partOwner.
func (t *tx) makePart(from, until time.Time, owner string) {
	const form = "2006-01-02 15:04:05.999999Z07:00"
	from, until = from.UTC(), until.UTC()
	name := from.Format("feed_20060102t150405.000000")
	name = strings.Replace(name, ".", "_", 1)
	t.Exec(`CREATE TABLE ` + name + ` (LIKE feed INCLUDING ALL)`)
	if owner != "" {
		t.Exec(`ALTER TABLE ` + name + ` OWNER TO ` + owner)
	}
	t.Exec(`ALTER TABLE feed ATTACH PARTITION ` + name + `
		FOR VALUES FROM ('` + from.Format(form) + `') TO ('` + until.Format(form) + `')`)
	t.Exec(`INSERT INTO feed_parts (name, since, until) VALUES ($1, $2, $3)`, name, from, until)
}

// trimFeed drops the oldest partition if all its rows are older than Options.FeedRetention, and
// either handled by all durable groups or older than Options.GroupRetention. If a long query, such
// as a dump, uses the feed, the next maintenance tries again.
func (t *tx) trimFeed() (more bool, err error) {
	const oldest = `SELECT name, until <= clock_timestamp() - $2 * interval '1 microsecond' FROM feed_parts
		WHERE until <= clock_timestamp() - $1 * interval '1 microsecond'
		ORDER BY until LIMIT 1`
	var name string
	var tooOldForGroups bool
	err = t.Rows(oldest, records.Into(&name, &tooOldForGroups), ago(t.s.o.FeedRetention), ago(t.s.o.GroupRetention))
	if err != nil || name == "" {
		return false, err
	}
	if err := t.checkOwner(name); err != nil {
		return false, err
	}
	lastXID := `(SELECT xid FROM ` + name + ` ORDER BY xid DESC LIMIT 1)`
	if !tooOldForGroups {
		needed := false
		err := t.Rows(`SELECT true FROM feed_groups g JOIN store s ON g.line = s.line AND g.first > s.feed_floor
			WHERE g.first <= `+lastXID+` LIMIT 1`, records.Into(&needed))
		if err != nil || needed {
			return false, err
		}
	}
	t.Exec(`SELECT FROM store FOR UPDATE`) // before the feed, in the usual order of locks
	t.Exec(fmt.Sprintf(`SET LOCAL lock_timeout = %d`, feedLockTimeout.Milliseconds()))
	t.Exec(`LOCK TABLE feed IN ACCESS EXCLUSIVE MODE`)
	t.Exec(`UPDATE store SET feed_floor = lost.xid FROM ` + lastXID + ` AS lost WHERE feed_floor < lost.xid`)
	t.Exec(`DROP TABLE ` + name)
	t.Exec(`DELETE FROM feed_parts WHERE name = $1`, name)
	return true, nil
}

// checkOwner returns an error with the remedy if this role cannot drop a partition.
func (t *tx) checkOwner(partition string) error {
	const query = `SELECT p.relowner::regrole::text, f.relowner::regrole::text FROM pg_class p, pg_class f
		WHERE p.oid = to_regclass($1) AND f.oid = 'feed'::regclass AND NOT pg_has_role(p.relowner, 'USAGE')`
	var present, wanted string
	err := t.Rows(query, records.Into(&present, &wanted), partition)
	if err != nil || present == "" {
		return err
	}
	const format = "old events stay, because the role %s owns their partition: as a superuser, run ALTER TABLE %s OWNER TO %s"
	return &mailbox.Error{Kind: mailbox.Other, Op: "maintain", Err: fmt.Errorf(format, present, partition, wanted)}
}

// noPart reports whether err means that the feed had no partition for a row. This happens if no
// node ran for a long time, or if the clock was changed.
func noPart(err error) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pg.Code == stateCheck && pg.TableName == "feed"
}

// addFeedPartitions creates the missing partitions of the feed now.
func (s *Store) addFeedPartitions(ctx context.Context) error {
	_, err := s.step(ctx, func(t *tx) (bool, error) {
		t.Exec(localCommit) // so that a node can start without the synchronous standby
		return t.extendFeed()
	})
	return err
}
