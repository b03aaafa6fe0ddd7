package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// After a restore or a fail-over that may have lost changes, the UIDs and ModSeqs of all mailboxes
// jump ahead. One step is more than any mailbox can have advanced since the backup was made, or
// since the last change that the standby received.
//
// Readers need the jump, and a new primary often has no standby yet, so a jump waits for none. If
// another fail-over loses it, the next jump makes up for it. Mailboxes jump in small steps, or when
// they are used, so the pause does not grow with their number.
const (
	uidJump    = 1_000_000
	modseqJump = 1 << 32
)

// jumpingSuffix follows store.life until all mailboxes have jumped. Nodes of an earlier version
// cannot make single mailboxes jump. They take this text for another incarnation, and make all
// jump.
const jumpingSuffix = "-jumping"

// foreignQuery reports whether the feed has transaction numbers that this server has not reached
// yet.
const foreignQuery = `SELECT greatest(feed_floor, (SELECT xid FROM feed ORDER BY xid DESC LIMIT 1))
	>= pg_current_xact_id() FROM store`

// beginJump begins a new Line in the open transaction of c, which has locked the table store.
// Changes that were acknowledged since the backup, or by the failed server, may be lost, but
// clients have seen them. So no UID or ModSeq that a client knows may be used again.
//
//   - Each mailbox jumps before its numbers are read or changed, or when keepJumping reaches it. So
//     the pause does not depend on the number of mailboxes.
//   - The jump is longer than all jumps that this node knows of: the database may have lost them.
//   - All durable groups must be rebuilt, because they may have handled changes that are lost.
//     Groups that cannot be rebuilt continue at their cursor in the database. So the feed is kept,
//     unless its transactions have numbers that this server has not reached yet.
func (s *Store) beginJump(ctx context.Context, c *pgx.Conn, incarnation string, ended int64) error {
	line, known := newLine(), s.trace.latest()
	foreign := false
	if err := c.QueryRow(ctx, foreignQuery).Scan(&foreign); err != nil {
		return err
	}
	const (
		// The second part of a cursor is its Line, see feedPosition.cursor.
		moveCursors = `UPDATE feed_groups
			SET line = $1, cursor = regexp_replace(cursor, '[.][^.]*', '.' || to_hex($1::bigint))
			WHERE line = $2`
		addJump = `INSERT INTO jumps (line, ended_line, known_line, steps, last_box)
			VALUES ($1, $2, coalesce(nullif($3::bigint, 0), ` + serverRunQuery + `),
				greatest($4, (SELECT max(steps) FROM jumps)) + 1,
				nextval(pg_get_serial_sequence('mailboxes', 'box')))`
	)
	list := []stmt{{SQL: moveCursors, Args: []any{line, ended}}}
	if foreign {
		list = []stmt{{SQL: `UPDATE store SET feed_floor = pg_current_xact_id()`}, {SQL: `TRUNCATE feed`}}
	}
	list = append(list,
		stmt{SQL: `UPDATE feed_groups SET rebuild = true, holder = ''`},
		stmt{SQL: `UPDATE store SET line = $1, life = $2`, Args: []any{line, incarnation + jumpingSuffix}},
		stmt{SQL: addJump, Args: []any{line, ended, known.Line, known.Steps}},
	)
	if err := send(ctx, c, list); err != nil {
		return err
	}
	_, err := jumpNext(&tx{s: s, ctx: ctx, c: c}) // a small store is done with this
	return err
}

// jumpWhere returns a statement that makes the mailboxes m with a condition jump, unless they
// already have. A mailbox also makes up for earlier jumps that it has missed.
//
// Earlier changes are unknown, so the column floor is raised. Clients may have seen newer flags of
// any message, so the column base is raised too, and all messages count as changed. The column
// ended keeps the last ModSeq of the old Line.
//
// The statement has no join, and its order fits no index, so that no plan reads all mailboxes.
func jumpWhere(condition string) string {
	const (
		current = `FROM jumps j WHERE j.line = (SELECT line FROM store) AND NOT j.done`
		// due.n is the number of steps that the mailbox has not made yet.
		due = `SELECT j.line, j.ended_line,
			j.steps - (SELECT coalesce(max(steps), 0) FROM jumps WHERE done OR line = m.jump) AS n ` + current
	)
	uidNext := fmt.Sprintf(`least(m.uidnext + n * %d, %d)`, uidJump, int64(maxUID))
	modseq := fmt.Sprintf(`m.modseq + n * %d`, int64(modseqJump))
	return `UPDATE mailboxes m SET (jump, ended_line, ended, uidnext, modseq, floor, base) = (
			SELECT due.line, due.ended_line, m.modseq, ` + uidNext + `, ` + modseq + `, ` + modseq + `, ` + modseq + `
			FROM (` + due + `) AS due)
		WHERE m.id = ANY(ARRAY(
			SELECT m.id FROM mailboxes m
			WHERE ` + condition + `
				AND m.box + 0 <= (SELECT last_box ` + current + `)
				AND m.jump IS DISTINCT FROM (SELECT line FROM store)
			ORDER BY m.id || '' FOR UPDATE))`
}

var (
	jumpByID      = jumpWhere(`m.id = ANY($1)`)
	jumpByAccount = jumpWhere(`m.account = (SELECT account FROM accounts WHERE id = $1)`)
)

func jumpMailbox(id mailbox.ID) *stmt { return &stmt{SQL: jumpByID, Args: []any{[][]byte{id[:]}}} }

func jumpAccount(id mailbox.AccountID) *stmt { return &stmt{SQL: jumpByAccount, Args: []any{id[:]}} }

// jumping reports whether some mailboxes may not have jumped yet. A new connection may begin a
// jump, so the caller must already have its connection.
func (s *Store) jumping() bool { return s.line.Load() != s.jumped.Load() }

// jumpFirst runs the statement of jumpMailbox or jumpAccount, if there is one and it is needed.
func (s *Store) jumpFirst(ctx context.Context, c *pgx.Conn, jump *stmt) error {
	if jump == nil || !s.jumping() {
		return nil
	}
	return send(ctx, c, []stmt{{SQL: localCommit}, *jump})
}

// keepJumping makes the remaining mailboxes of each jump follow, until ctx ends. One node at a time
// takes a step. Errors are not logged: requests report them.
func (s *Store) keepJumping(ctx context.Context) {
	for ctx.Err() == nil {
		more := false
		if s.jumping() {
			more, _ = s.result(ctx, &request{op: "jump"}, jumpNext)
		}
		if !more {
			pause.Sleep(ctx, heartbeatEvery)
		}
	}
}

// jumpNext makes the next maintenanceStep mailboxes jump. After the last one it ends the jump.
func jumpNext(t *tx) (more bool, err error) {
	t.Exec(localCommit)
	// The row of store is locked first, as for beginJump.
	const lockJump = `SELECT j.line, j.at_account, j.at_box
		FROM (SELECT line FROM store FOR UPDATE SKIP LOCKED) AS s JOIN jumps j USING (line)
		WHERE NOT j.done FOR UPDATE OF j`
	var line, account, box int64
	err = t.Rows(lockJump, records.Into(&line, &account, &box))
	if err != nil || line == 0 {
		return false, err
	}
	// The lock keeps the IDs from changing. A deadlock with a request for two mailboxes is rare, and
	// its loser tries again.
	const lockNext = `SELECT account, box, id FROM mailboxes WHERE (account, box) > ($1, $2)
		ORDER BY account, box LIMIT $3 FOR UPDATE`
	var ids [][]byte
	// Each row overwrites account and box, so they end as the position of the next step.
	scan := records.Collect(&ids, func(id *[]byte) []any { return []any{&account, &box, id} })
	if err := t.Rows(lockNext, scan, account, box, maintenanceStep); err != nil {
		return false, err
	}
	more = len(ids) == maintenanceStep
	t.Exec(jumpByID, ids)
	t.Exec(`UPDATE jumps SET at_account = $2, at_box = $3, done = $4 WHERE line = $1`, line, account, box, !more)
	if !more {
		t.Exec(`UPDATE store SET life = replace(life, $1, '') WHERE strpos(life, $1) > 0`, jumpingSuffix)
	}
	return more, t.flush()
}
