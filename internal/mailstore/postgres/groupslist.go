package postgres

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
)

// maxBehind is the highest number of unhandled events that GroupList counts exactly.
const maxBehind = 100_000

// unhandledQuery counts the events that a group has not handled, and returns the time of the oldest
// one. It reads at most $6 events. If there are more, it estimates their number from the row
// numbers.
const unhandledQuery = `WITH behind AS MATERIALIZED (
		SELECT seq, at
		FROM ((SELECT * FROM feed WHERE xid >= $1::text::xid8 OFFSET 0)
			UNION ALL (SELECT * FROM feed WHERE xid = ANY($2::text[]::xid8[]) OFFSET 0)) AS f
		WHERE NOT (xid < $3::text::xid8 AND xid <> ALL($4::text[]::xid8[]) AND seq <= $5)
		LIMIT $6)
	SELECT CASE WHEN count(*) < $6 THEN count(*)
			ELSE greatest(count(*), (SELECT seq FROM feed ORDER BY xid DESC LIMIT 1) - min(seq) + 1) END,
		min(at)
	FROM behind`

// groupsQuery reads all groups. A lease that has ended has no holder.
const groupsQuery = `SELECT name, paused, rebuild,
		CASE WHEN until > clock_timestamp() THEN holder ELSE '' END, greatest(until, 'epoch'),
		cursor, (SELECT count(*) FROM dead_letters WHERE feed_group = g.name)
	FROM feed_groups g ORDER BY name`

// behind returns the statement that computes a group's Behind and Since.
func behind(g *mailstore.Group, p *feedPosition) stmt {
	until := txSnapshot{} // no rows after seen are handled
	if p.until != nil {
		until = *p.until
	}
	seenMax, seenRunning := p.seen.args()
	untilMax, untilRunning := until.args()
	args := []any{seenMax, seenRunning, untilMax, untilRunning, p.seq, int64(maxBehind)}
	return stmt{SQL: unhandledQuery, Args: args, Scan: func(r records.Row) error {
		var since *time.Time
		err := r.Scan(&g.Behind, &since)
		if since != nil {
			g.Since = *since
		}
		return err
	}}
}

// GroupList implements mailstore.Groups.
func (s *Store) GroupList(ctx context.Context) ([]mailstore.Group, error) {
	const op = "list groups"
	var f feedState
	var list []mailstore.Group
	var cursors []mailstore.Cursor
	scanGroup := func(r records.Row) error {
		var g mailstore.Group
		var cursor mailstore.Cursor
		err := r.Scan(&g.Name, &g.Paused, &g.Rebuild, &g.Holder, &g.Until, &cursor, &g.Dead)
		if g.Holder == "" {
			g.Until = time.Time{}
		}
		list = append(list, g)
		cursors = append(cursors, cursor)
		return err
	}
	err := s.readAll(ctx, op, []stmt{
		{SQL: feedQuery, Scan: f.scan},
		{SQL: groupsQuery, Scan: scanGroup},
	})
	if err != nil || len(list) == 0 {
		return nil, err
	}
	var counts []stmt
	for i := range list {
		g := &list[i]
		p, ok := parsePosition(cursors[i])
		if !ok || p.system != s.system || !f.reaches(&p) {
			g.Rebuild = true
			p = feedPosition{} // all events
		}
		counts = append(counts, behind(g, &p))
	}
	if err := s.readAll(ctx, op, counts); err != nil {
		return nil, err
	}
	return list, nil
}
