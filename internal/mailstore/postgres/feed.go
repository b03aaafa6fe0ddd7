package postgres

import (
	"context"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// A feedState is the state of the feed in one snapshot.
type feedState struct {
	line  int64
	floor uint64 // the highest transaction whose rows have been removed
	next  uint64 // transactions from this one on are not visible
	now   txSnapshot
	last  uint64 // the last transaction that wrote to the feed; 0: none
	at    time.Time
}

// feedQuery reads a feedState.
const feedQuery = `SELECT pg_current_snapshot()::text, line, feed_floor::text,
		coalesce(last.xid, '0'::xid8)::text, coalesce(last.at, 'epoch')
	FROM store LEFT JOIN LATERAL (SELECT xid, at FROM feed ORDER BY xid DESC LIMIT 1) AS last ON true`

func (f *feedState) scan(r records.Row) error {
	var snapshot, floor, last string
	if err := r.Scan(&snapshot, &f.line, &floor, &last, &f.at); err != nil {
		return err
	}
	_, afterXmin, _ := strings.Cut(snapshot, ":") // xmin:xmax:xip,xip...
	xmax, _, _ := strings.Cut(afterXmin, ":")
	_, err := fmt.Sscanf(floor+" "+last+" "+xmax, "%d %d %d", &f.floor, &f.last, &f.next)
	if err != nil {
		return err
	}
	f.now, err = newTxSnapshot(snapshot, max(f.floor, f.last))
	return err
}

// reaches reports whether the feed still has all rows after p. The caller has checked that p
// belongs to this store.
func (f *feedState) reaches(p *feedPosition) bool {
	return p.line == f.line && p.seen.xmax <= f.next && f.floor < p.seen.first()
}

// learn remembers the Line of the store and the last row of the feed. The Line is new if another
// node has detected a restore or fail-over.
func (s *Store) learn(f *feedState) {
	if uint64(f.line) != s.line.Load() {
		s.follow(hex.EncodeToString(s.system[:]), f.line)
	}
	s.trace.see(f.line, f.last, f.at)
}

// feedRows reads the rows that are visible in one txSnapshot but not in an earlier one. It uses the
// index feed_by_xid.
const feedRows = `SELECT seq, at, event FROM ((SELECT * FROM feed WHERE xid >= $1::text::xid8 OFFSET 0)
		UNION ALL (SELECT * FROM feed WHERE xid = ANY($2::text[]::xid8[]) OFFSET 0)) AS f
	WHERE xid < $3::text::xid8 AND xid <> ALL($4::text[]::xid8[]) AND seq > $5 ORDER BY seq LIMIT $6`

// furtherFeedRows is feedRows for the pages after the first. It continues after the last row, whereas
// feedRows would read the whole backlog for each page.
const furtherFeedRows = `SELECT seq, at, event FROM (SELECT * FROM feed WHERE seq > $5 ORDER BY seq OFFSET 0) AS f
	WHERE (xid >= $1::text::xid8 OR xid = ANY($2::text[]::xid8[]))
		AND xid < $3::text::xid8 AND xid <> ALL($4::text[]::xid8[]) ORDER BY seq LIMIT $6`

// FeedEnd implements mailstore.Feed.
func (s *Store) FeedEnd(ctx context.Context) (mailstore.Cursor, error) {
	var f feedState
	if err := s.readAll(ctx, "read feed", []stmt{{SQL: feedQuery, Scan: f.scan}}); err != nil {
		return "", err
	}
	s.learn(&f)
	return feedPosition{system: s.system, line: f.line, seen: f.now}.cursor(), nil
}

// ReadFeed implements mailstore.Feed. Changes too large for the feed are Truncated.
//
// Transactions do not commit in the order of their row numbers, so a row number cannot be a cursor.
// Instead, a cursor has the snapshot up to which everything was read. Rows that have become visible
// since then are read in the order of their numbers. Numbers are assigned while the mailbox is
// locked, so each mailbox's events are in order.
func (s *Store) ReadFeed(
	ctx context.Context, after mailstore.Cursor, limit int,
) ([]mailbox.Event, mailstore.Cursor, error) {
	const op = "read feed"
	lost := refuse(mailbox.NonExistent, op, "the feed no longer has all events after the cursor")
	p, ok := parsePosition(after)
	if !ok || p.system != s.system {
		return nil, "", lost
	}
	until := everything
	query := feedRows
	if p.until != nil {
		until = *p.until
		query = furtherFeedRows
	}
	var f feedState
	var events []mailbox.Event
	more := false
	last := p.seq
	seenMax, seenRunning := p.seen.args()
	untilMax, untilRunning := until.args()
	scanEvent := func(r records.Row) error {
		more = len(events) == limit
		if more {
			return nil
		}
		var encoded []byte
		var at time.Time
		if err := r.Scan(&last, &at, &encoded); err != nil {
			return err
		}
		e, err := feedcodec.Decode(encoded)
		if err != nil {
			return corrupt(op, err)
		}
		e.Seq, e.At = last, at.UTC()
		events = append(events, e)
		return nil
	}
	args := []any{seenMax, seenRunning, untilMax, untilRunning, p.seq, int64(limit) + 1}
	if err := s.readAll(ctx, op, []stmt{
		{SQL: feedQuery, Scan: f.scan},
		{SQL: query, Args: args, Scan: scanEvent},
	}); err != nil {
		return nil, "", err
	}
	s.learn(&f)
	if !f.reaches(&p) {
		return nil, "", lost
	}
	switch {
	case len(events) == 0 && p.until == nil && f.now.first() <= p.seen.first():
		return nil, after, nil
	case len(events) == 0 && p.until == nil:
		// Transactions that were running have ended without an event. The cursor must not keep
		// their numbers: it would be refused as soon as newer rows are removed from the feed.
		p.seen = f.now
		return nil, p.cursor(), nil
	case p.until == nil:
		p.until = &f.now
	}
	p.seq = last
	if !more {
		p.seen, p.until, p.seq = *p.until, nil, 0
	}
	return events, p.cursor(), nil
}
