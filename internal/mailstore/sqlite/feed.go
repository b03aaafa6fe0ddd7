package sqlite

import (
	"context"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// A feedPosition is the position that a Cursor encodes: a row of the feed, and its time. A restored
// backup continues with other rows under the same numbers; their times distinguish them.
type feedPosition struct {
	system [16]byte
	seq    int64
	at     int64
}

func (p feedPosition) cursor() mailstore.Cursor {
	return mailstore.Cursor(fmt.Sprintf("%x.%x.%x", p.system, p.seq, p.at))
}

func parsePosition(c mailstore.Cursor) (p feedPosition, ok bool) {
	var system string
	n, err := fmt.Sscanf(string(c), "%32s.%x.%x", &system, &p.seq, &p.at)
	if err != nil || n != 3 {
		return p, false
	}
	_, err = hex.Decode(p.system[:], []byte(system))
	return p, err == nil && p.cursor() == c
}

// feedEnd returns the position of the feed's last row. If the feed is empty, it returns the
// position of the row that was removed last.
func (s *Store) feedEnd(c *sqlite3.Conn) (feedPosition, error) {
	const query = `SELECT seq, at FROM (SELECT seq, at FROM feed ORDER BY seq DESC LIMIT 1)
		UNION ALL SELECT feed_floor, feed_floor_at FROM store
		LIMIT 1`
	p := feedPosition{system: s.system}
	_, err := row(c, query, func(r *sqlite3.Stmt) { p.seq, p.at = r.Int(0), r.Int(1) })
	return p, err
}

// FeedEnd implements mailstore.Feed.
func (s *Store) FeedEnd(ctx context.Context) (mailstore.Cursor, error) {
	p, err := s.readOne(ctx, "read feed", s.feedEnd)
	return p.cursor(), err
}

// ReadFeed implements mailstore.Feed. Changes too large for the feed are Truncated.
func (s *Store) ReadFeed(ctx context.Context, after mailstore.Cursor, limit int) ([]mailbox.Event, mailstore.Cursor, error) {
	const op = "read feed"
	const lost = "the feed no longer has all events after the cursor"
	const findPosition = `SELECT 1 FROM feed WHERE seq = ?1 AND at = ?2
		UNION ALL SELECT 1 FROM store WHERE feed_floor = ?1 AND feed_floor_at = ?2`
	p, ok := parsePosition(after)
	if !ok || p.system != s.system {
		return nil, "", refuse(mailbox.NonExistent, op, lost)
	}
	var events []mailbox.Event
	err := s.read(ctx, op, func(c *sqlite3.Conn) error {
		if err := needRow(c, op, lost, findPosition, func(*sqlite3.Stmt) {}, p.seq, p.at); err != nil {
			return err
		}
		return rows(c, `SELECT seq, at, event FROM feed WHERE seq > ? ORDER BY seq LIMIT ?`, func(r *sqlite3.Stmt) error {
			e, err := feedcodec.Decode(r.Bytes(2))
			if err != nil {
				return &mailbox.Error{Kind: mailbox.Corrupt, Op: op, Err: err}
			}
			p.seq, p.at = r.Int(0), r.Int(1)
			e.Seq, e.At = p.seq, time.UnixMicro(p.at).UTC()
			events = append(events, e)
			return nil
		}, p.seq, limit)
	})
	if err != nil {
		return nil, "", err
	}
	return events, p.cursor(), nil
}

// RecordEvents adds events of another store to the feed, for the durable groups. If there are no
// groups, it does nothing. The events are not published.
func (s *Store) RecordEvents(ctx context.Context, events []mailbox.Event) error {
	const op = "record events"
	return s.write(ctx, op, func(t *tx) error {
		if !t.hasRow(`SELECT 1 FROM feed_groups LIMIT 1`) {
			return nil
		}
		if err := t.roomFor(op, 0); err != nil {
			return err
		}
		t.Emit(events...)
		t.events = nil
		return nil
	})
}
