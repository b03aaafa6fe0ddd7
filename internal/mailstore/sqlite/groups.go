package sqlite

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// A group is a row of feed_groups.
type group struct {
	name            string
	paused, rebuild bool
	fence           int64
	cursor          feedPosition
	redeliver       bool
}

// groupQuery reads groups. Its third column says whether a group must be rebuilt: because the
// column rebuild says so, because the feed no longer has all events after the group's cursor, or
// because a backup was restored.
const groupQuery = `SELECT name, paused,
		rebuild OR line <> (SELECT line FROM store) OR NOT EXISTS (
			SELECT 1 FROM feed f WHERE f.seq = g.seq AND f.at = g.at
			UNION ALL SELECT 1 FROM store WHERE feed_floor = g.seq AND feed_floor_at = g.at),
		fence, seq, at,
		EXISTS (SELECT 1 FROM dead_letters d WHERE d.feed_group = g.name AND d.due)
	FROM feed_groups g`

func (s *Store) scanGroup(r *sqlite3.Stmt) group {
	return group{
		name:      r.Text(0),
		paused:    r.Int(1) != 0,
		rebuild:   r.Int(2) != 0,
		fence:     r.Int(3),
		cursor:    feedPosition{system: s.system, seq: r.Int(4), at: r.Int(5)},
		redeliver: r.Int(6) != 0,
	}
}

// exists reports whether findGroup has found g.
func (g group) exists() bool { return g.name != "" }

// findGroup reads a group. A missing group is no error: see group.exists.
func (s *Store) findGroup(c *sqlite3.Conn, name string) (g group, err error) {
	_, err = row(c, groupQuery+` WHERE name = ?`, func(r *sqlite3.Stmt) { g = s.scanGroup(r) }, name)
	return g, err
}

// GroupSources implements mailstore.Events.
func (s *Store) GroupSources() []mailstore.GroupSource { return []mailstore.GroupSource{{Groups: s}} }

// LeaseGroup implements mailstore.Groups.
func (s *Store) LeaseGroup(ctx context.Context, name, holder string, ttl time.Duration) (*mailstore.Lease, error) {
	const op = "lease group"
	if err := semantics.CheckGroup(op, name); err != nil {
		return nil, err
	}
	g, err := s.readOne(ctx, op, func(c *sqlite3.Conn) (group, error) { return s.findGroup(c, name) })
	if err != nil {
		return nil, err
	}
	if g.paused || !s.leases.free(name, holder) {
		return nil, nil
	}
	var fence int64
	if g.exists() {
		fence = s.leases.renew(name, holder, ttl)
	}
	if fence == 0 {
		if err := s.write(ctx, op, func(t *tx) (err error) {
			g, fence, err = t.beginLease(name, holder, ttl)
			return err
		}); err != nil {
			s.leases.giveUp(name, holder)
			return nil, err
		}
		if fence == 0 {
			return nil, nil // another holder was faster
		}
	}
	return &mailstore.Lease{
		Group:     name,
		Holder:    holder,
		Fence:     fence,
		Cursor:    g.cursor.cursor(),
		Rebuild:   g.rebuild,
		Redeliver: g.redeliver,
	}, nil
}

// beginLease gives a group's lease to a new holder, and creates the group if necessary. The fence
// is 0 if the lease is not free.
func (t *tx) beginLease(name, holder string, ttl time.Duration) (g group, fence int64, err error) {
	g, err = t.s.findGroup(t.c, name)
	if err != nil || g.paused || !t.s.leases.free(name, holder) {
		return g, 0, err
	}
	if !g.exists() {
		g = group{name: name, rebuild: true}
		if g.cursor, err = t.s.feedEnd(t.c); err != nil {
			return g, 0, err
		}
		t.Exec(`INSERT INTO feed_groups (name, fence, paused, rebuild, line, seq, at) VALUES (?, 0, 0, 1, ?, ?, ?)`,
			name, t.s.line, g.cursor.seq, g.cursor.at)
	}
	fence = t.s.leases.give(name, holder, ttl, g.fence)
	t.Exec(`UPDATE feed_groups SET fence = ? WHERE name = ?`, fence, name)
	return g, fence, nil
}

// AdvanceGroup implements mailstore.Groups.
func (s *Store) AdvanceGroup(ctx context.Context, l *mailstore.Lease, p mailstore.Progress) error {
	const op = "record progress of group"
	return s.write(ctx, op, func(t *tx) error {
		g, err := s.findGroup(t.c, l.Group)
		if err != nil {
			return err
		}
		if !g.exists() || !s.leases.valid(l) {
			return refuse(mailbox.InUse, op, "the lease has ended")
		}
		if p.Cursor != "" {
			var ok bool
			g.cursor, ok = parsePosition(p.Cursor)
			if !ok || g.cursor.system != s.system {
				return refuse(mailbox.NonExistent, op, "the cursor is of another feed")
			}
		}
		if p.Cursor != "" || p.Rebuilt {
			t.Exec(`UPDATE feed_groups SET rebuild = ?, line = ?, seq = ?, at = ? WHERE name = ?`,
				g.rebuild && !p.Rebuilt, s.line, g.cursor.seq, g.cursor.at, l.Group)
		}
		for _, d := range p.Dead {
			if err := t.roomFor(op, int64(len(feedcodec.Encode(d.Event)))); err != nil {
				return err
			}
		}
		return records.RecordDead(t, op, l.Group, p)
	})
}

// ReleaseGroup implements mailstore.Groups.
func (s *Store) ReleaseGroup(_ context.Context, l *mailstore.Lease) error {
	if l.Fence != 0 {
		s.leases.end(l.Group, l.Fence)
	}
	return nil
}

// GroupList implements mailstore.Groups.
func (s *Store) GroupList(ctx context.Context) (list []mailstore.Group, err error) {
	err = s.read(ctx, "list groups", func(c *sqlite3.Conn) error {
		groups, err := collect(c, groupQuery+` ORDER BY name`, s.scanGroup)
		if err != nil {
			return err
		}
		for _, g := range groups {
			out, err := s.describeGroup(c, g)
			if err != nil {
				return err
			}
			list = append(list, out)
		}
		return nil
	})
	return list, err
}

// describeGroup adds the lease, the backlog and the number of dead letters to a group.
func (s *Store) describeGroup(c *sqlite3.Conn, g group) (mailstore.Group, error) {
	const backlog = `SELECT seq, at, (SELECT max(seq) FROM feed) FROM feed WHERE seq > ? ORDER BY seq LIMIT 1`
	out := mailstore.Group{Name: g.name, Paused: g.paused, Rebuild: g.rebuild}
	out.Holder, out.Until = s.leases.holder(g.name)
	_, err := row(c, backlog, func(r *sqlite3.Stmt) {
		first, last := r.Int(0), r.Int(2)
		out.Behind = last - first + 1 // the numbers of the feed's rows have no gaps
		out.Since = time.UnixMicro(r.Int(1))
	}, g.cursor.seq)
	if err != nil {
		return out, err
	}
	out.Dead, err = integer(c, `SELECT count(*) FROM dead_letters WHERE feed_group = ?`, g.name)
	return out, err
}

// ChangeGroup implements mailstore.Groups.
func (s *Store) ChangeGroup(ctx context.Context, name string, change mailstore.GroupChange) error {
	const op = "change group"
	return s.write(ctx, op, func(t *tx) error {
		g, err := s.findGroup(t.c, name)
		if err != nil {
			return err
		}
		if !g.exists() {
			return refuse(mailbox.NonExistent, op, "no such group")
		}
		if change.Paused != nil {
			t.Exec(`UPDATE feed_groups SET paused = ? WHERE name = ?`, *change.Paused, name)
		}
		switch {
		case change.Rebuild == nil:
			return nil
		case *change.Rebuild:
			t.Exec(`UPDATE feed_groups SET rebuild = 1 WHERE name = ?`, name)
			return nil
		}
		t.Exec(`UPDATE feed_groups SET rebuild = 0, line = ? WHERE name = ?`, s.line, name)
		t.Exec(`UPDATE feed_groups SET seq = feed_floor, at = feed_floor_at FROM store WHERE name = ? AND seq < feed_floor`, name)
		return nil
	})
}

// RemoveGroup implements mailstore.Groups.
func (s *Store) RemoveGroup(ctx context.Context, name string) error {
	const op = "remove group"
	return s.write(ctx, op, func(t *tx) error {
		t.Exec(`DELETE FROM feed_groups WHERE name = ?`, name)
		if t.c.Changes() == 0 {
			return refuse(mailbox.NonExistent, op, "no such group")
		}
		s.leases.end(name, 0) // even if the commit fails: the holder then needs a new lease
		t.Exec(`DELETE FROM dead_letters WHERE feed_group = ?`, name)
		return nil
	})
}
