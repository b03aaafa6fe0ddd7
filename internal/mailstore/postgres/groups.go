package postgres

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// leaseQuery takes or renews a lease. See semantics.Fence for the fencing number.
const leaseQuery = `UPDATE feed_groups
	SET holder = $2,
		until = clock_timestamp() + $3 * interval '1 microsecond',
		fence = CASE WHEN holder = $2 THEN fence
			ELSE greatest(fence + 1, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint) END
	WHERE name = $1 AND NOT paused AND (holder = '' OR holder = $2 OR until <= clock_timestamp())
	RETURNING fence, cursor, rebuild, EXISTS (SELECT FROM dead_letters WHERE feed_group = $1 AND due)`

// GroupSources implements mailstore.Events.
func (s *Store) GroupSources() []mailstore.GroupSource { return []mailstore.GroupSource{{Groups: s}} }

// LeaseGroup implements mailstore.Groups.
func (s *Store) LeaseGroup(ctx context.Context, name, holder string, ttl time.Duration) (*mailstore.Lease, error) {
	const op = "lease group"
	if err := semantics.CheckGroup(op, name); err != nil {
		return nil, err
	}
	return s.result(ctx, &request{op: op}, func(t *tx) (l *mailstore.Lease, err error) {
		var f feedState
		exists := false
		lease := func() {
			t.read(leaseQuery, func(r records.Row) error {
				l = &mailstore.Lease{Group: name, Holder: holder}
				return r.Scan(&l.Fence, &l.Cursor, &l.Rebuild, &l.Redeliver)
			}, name, holder, ttl.Microseconds())
		}
		lease()
		t.read(`SELECT true FROM feed_groups WHERE name = $1`, records.Into(&exists), name)
		if err := t.Rows(feedQuery, f.scan); err != nil { // last, so that it is not older than the cursor
			return nil, err
		}
		if !exists {
			end := feedPosition{system: s.system, line: f.line, seen: f.now}
			t.Exec(`INSERT INTO feed_groups (name, cursor, line, first) VALUES ($1, $2, $3, $4::text::xid8)
				ON CONFLICT DO NOTHING`,
				name, string(end.cursor()), end.line, end.first())
			lease()
			err = t.flush()
		}
		if l != nil && !s.reaches(&f, l.Cursor) {
			l.Rebuild = true
		}
		return l, err
	})
}

// reaches reports whether the feed still has all events after a cursor.
func (s *Store) reaches(f *feedState, c mailstore.Cursor) bool {
	p, ok := parsePosition(c)
	return ok && p.system == s.system && f.reaches(&p)
}

// first returns the number of the first transaction that may have unhandled rows, as an argument
// for statements.
func (p *feedPosition) first() string { return strconv.FormatUint(p.seen.first(), 10) }

// A lockedGroup is a row of the table feed_groups, with the state of the feed after it was locked.
type lockedGroup struct {
	cursor  mailstore.Cursor
	rebuild bool // also if the feed no longer reaches the cursor
	feed    feedState
}

// lockGroup locks the group that an SQL condition selects. It returns the refusal if there is none.
func (t *tx) lockGroup(refusal error, condition string, args ...any) (*lockedGroup, error) {
	g := new(lockedGroup)
	found := false
	lock := `SELECT true, cursor, rebuild FROM feed_groups WHERE ` + condition + ` FOR UPDATE`
	t.read(lock, records.Into(&found, &g.cursor, &g.rebuild), args...)
	if err := t.Rows(feedQuery, g.feed.scan); err != nil {
		return nil, err
	}
	if !found {
		return nil, refusal
	}
	g.rebuild = g.rebuild || !t.s.reaches(&g.feed, g.cursor)
	return g, nil
}

// lockNamedGroup is lockGroup for the group with this name.
func (t *tx) lockNamedGroup(op, name string) (*lockedGroup, error) {
	return t.lockGroup(refuse(mailbox.NonExistent, op, "no such group"), `name = $1`, name)
}

// moveGroup records a group's cursor.
func (t *tx) moveGroup(name string, to *feedPosition, rebuild bool) {
	t.Exec(`UPDATE feed_groups SET cursor = $2, line = $3, first = $4::text::xid8, rebuild = $5 WHERE name = $1`,
		name, string(to.cursor()), to.line, to.first(), rebuild)
}

// AdvanceGroup implements mailstore.Groups.
func (s *Store) AdvanceGroup(ctx context.Context, l *mailstore.Lease, p mailstore.Progress) error {
	const op = "record progress of group"
	return s.write(ctx, &request{op: op, run: func(t *tx) error {
		ended := refuse(mailbox.InUse, op, "the lease has ended")
		g, err := t.lockGroup(ended, `name = $1 AND fence = $2 AND holder = $3`, l.Group, l.Fence, l.Holder)
		if err != nil {
			return err
		}
		at, ok := parsePosition(cmp.Or(p.Cursor, g.cursor))
		if !ok || at.system != s.system {
			return refuse(mailbox.NonExistent, op, "the cursor is of another feed")
		}
		if err := records.RecordDead(t, op, l.Group, p); err != nil {
			return err
		}
		if p.Cursor != "" || p.Rebuilt {
			t.moveGroup(l.Group, &at, g.rebuild && !p.Rebuilt)
		}
		return nil
	}})
}

// ReleaseGroup implements mailstore.Groups.
func (s *Store) ReleaseGroup(ctx context.Context, l *mailstore.Lease) error {
	const release = `UPDATE feed_groups SET holder = '' WHERE name = $1 AND fence = $2`
	return s.exec(ctx, "release group", release, l.Group, l.Fence)
}

// ChangeGroup implements mailstore.Groups.
func (s *Store) ChangeGroup(ctx context.Context, name string, c mailstore.GroupChange) error {
	const op = "change group"
	return s.write(ctx, &request{op: op, run: func(t *tx) error {
		g, err := t.lockNamedGroup(op, name)
		if err != nil {
			return err
		}
		if c.Paused != nil {
			t.Exec(`UPDATE feed_groups SET paused = $2 WHERE name = $1`, name, *c.Paused)
		}
		if c.Rebuild != nil {
			t.Exec(`UPDATE feed_groups SET rebuild = $2 WHERE name = $1`, name, *c.Rebuild)
			if !*c.Rebuild && !s.reaches(&g.feed, g.cursor) {
				start := feedPosition{system: s.system, line: g.feed.line, seen: txSnapshot{xmax: g.feed.floor + 1}}
				t.moveGroup(name, &start, false)
			}
		}
		return nil
	}})
}

// RemoveGroup implements mailstore.Groups.
func (s *Store) RemoveGroup(ctx context.Context, name string) error {
	const op = "remove group"
	return s.write(ctx, &request{op: op, run: func(t *tx) error {
		if _, err := t.lockNamedGroup(op, name); err != nil {
			return err
		}
		t.Exec(`DELETE FROM feed_groups WHERE name = $1`, name)
		t.Exec(`DELETE FROM dead_letters WHERE feed_group = $1`, name)
		return nil
	}})
}
