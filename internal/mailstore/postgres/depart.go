package postgres

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

const (
	opMove = "move account"

	hasAccount    = `SELECT true FROM accounts WHERE id = $1`
	lockDeparture = `SELECT gone FROM departures WHERE account = $1 FOR UPDATE`
)

// A MoveToken identifies one attempt to move an account. A new attempt takes over from earlier
// attempts, whose further steps then fail with kind InUse.
type MoveToken = mailbox.ID

// BeginDeparture prepares to move an account to another shard. If the account has already left, it
// returns true and does nothing.
func (s *Store) BeginDeparture(ctx context.Context, account mailbox.AccountID, to string, token MoveToken) (bool, error) {
	return s.result(ctx, &request{op: opMove}, func(t *tx) (gone bool, err error) {
		// If another process is just completing a move of the account, this statement waits for it.
		if err := t.Rows(lockDeparture, records.Into(&gone), account[:]); err != nil || gone {
			return gone, err
		}
		noAccount := refuse(mailbox.NonExistent, opMove, "no such account")
		if err := t.require(noAccount, hasAccount, account[:]); err != nil {
			return false, err
		}
		err = t.Rows(schemaQuery, s.refuseNewerSchema)
		t.Exec(`INSERT INTO departures (account, token, shard) VALUES ($1, $2, $3)
			ON CONFLICT (account) DO UPDATE SET token = excluded.token, shard = excluded.shard`,
			account[:], token[:], to)
		return false, err
	})
}

// refuseNewerSchema scans the result of schemaQuery. This program would not copy the new columns
// and tables of a newer schema.
func (s *Store) refuseNewerSchema(r records.Row) error {
	var have, since int64
	if err := r.Scan(&have, &since); err != nil || have == s.schema {
		return err
	}
	return refuse(mailbox.Cannot, opMove,
		"a later version has changed the database: move accounts when this node is of that version too")
}

// Departed returns the shard to which an account has left, or "" if it has not left. This record is
// kept until the account comes back, so that an outdated directory can be corrected.
func (s *Store) Departed(ctx context.Context, account mailbox.AccountID) (to string, err error) {
	const query = `SELECT shard FROM departures WHERE account = $1 AND gone`
	err = s.rows(ctx, opMove, query, records.Into(&to), account[:])
	return to, err
}

// CancelDeparture undoes the BeginDeparture with this token, unless the account has left or another
// move has begun.
func (s *Store) CancelDeparture(ctx context.Context, account mailbox.AccountID, token MoveToken) error {
	const cancel = `DELETE FROM departures WHERE account = $1 AND token = $2 AND NOT gone`
	return s.exec(ctx, opMove, cancel, account[:], token[:])
}

// A Leaving is a snapshot of an account that is to be copied. Survey and Depart pass it to their
// function f. It is valid until f returns.
type Leaving struct {
	s     *Store
	ctx   context.Context
	c     *pgx.Conn
	id    mailbox.AccountID
	acct  int64
	row   string // row of accounts, as JSON
	owner string // row of users with all names in "names", as JSON
	boxes []leavingBox
	kept  []leavingKept
	since uint32 // changes by transactions with this number or a higher one may be missing in the snapshot
}

// A leavingBox is a mailbox of a Leaving.
type leavingBox struct {
	num, modseq, floor int64
	id                 []byte
	name               string
	size               int64
	row                string // as JSON
	privateSeen        bool
}

func (b *leavingBox) columns() []any {
	return []any{&b.num, &b.modseq, &b.floor, &b.id, &b.name, &b.size, &b.row, &b.privateSeen}
}

// Total returns the size of all messages in bytes.
func (l *Leaving) Total() (bytes int64) {
	for _, b := range l.boxes {
		bytes += b.size
	}
	return bytes
}

func (l *Leaving) rows(sql string, scan func(records.Row) error, args ...any) error {
	return send(l.ctx, l.c, []stmt{{SQL: sql, Args: args, Scan: scan}})
}

// load reads the account, its user and its mailboxes.
func (l *Leaving) load() error {
	const (
		// copyThreads compares this number with the column xmin, which has only 32 bits.
		sinceQuery = `SELECT (pg_snapshot_xmin(pg_current_snapshot())::text::numeric % 4294967296)::bigint`
		ownerJSON  = `SELECT to_jsonb(u) ||
				jsonb_build_object('names', ARRAY(SELECT n.name FROM names n WHERE n.username = u.name))
			FROM users u WHERE u.account = a.account`
		rowsQuery = `SELECT a.account, to_jsonb(a)::text, coalesce((` + ownerJSON + `), '{}')::text
			FROM accounts a WHERE a.id = $1`
		boxesQuery = `SELECT m.box, m.modseq, m.floor, m.id, m.name, m.size, to_jsonb(m)::text, m.private_seen
			FROM mailboxes m WHERE m.account = (SELECT account FROM accounts WHERE id = $1)
			ORDER BY m.box`
		keptQuery = `SELECT box, id, name, deleted, since, messages, size, deleted_by
			FROM kept WHERE account = (SELECT account FROM accounts WHERE id = $1)
			ORDER BY box`
	)
	args := []any{l.id[:]}
	if err := send(l.ctx, l.c, []stmt{
		{SQL: sinceQuery, Scan: records.Into(&l.since)},
		{SQL: rowsQuery, Args: args, Scan: records.Into(&l.acct, &l.row, &l.owner)},
		{SQL: boxesQuery, Args: args, Scan: records.Collect(&l.boxes, (*leavingBox).columns)},
		{SQL: keptQuery, Args: args, Scan: records.Collect(&l.kept, (*leavingKept).columns)},
	}); err != nil {
		return err
	}
	if l.acct == 0 {
		return refuse(mailbox.NonExistent, opMove, "no such account")
	}
	return nil
}

// Survey calls f with a snapshot of an account. Unlike Depart, it does not lock the account.
func (s *Store) Survey(ctx context.Context, account mailbox.AccountID, f func(*Leaving) error) error {
	err := s.onConn(ctx, func(c *pgx.Conn) error {
		if err := s.jumpFirst(ctx, c, jumpAccount(account)); err != nil {
			return err
		}
		l := &Leaving{s: s, ctx: ctx, c: c, id: account}
		if err := send(ctx, c, []stmt{
			{SQL: `begin isolation level repeatable read read only`},
			{SQL: `SET LOCAL statement_timeout = 0`},
			{SQL: `SET LOCAL idle_in_transaction_session_timeout = 0`},
		}); err != nil {
			return err
		}
		if err := l.load(); err != nil {
			return err
		}
		if err := f(l); err != nil {
			return err // the connection is closed, which ends the transaction
		}
		return send(ctx, c, []stmt{{SQL: `commit`}})
	})
	return failure(opMove, err)
}

// Depart locks an account, so that writers wait, and calls f. If f returns nil, the account leaves
// this shard, and its remaining rows are removed later. If all this takes longer than maxPause, the
// account stays. The error is of kind Unknown if the outcome is unknown.
func (s *Store) Depart(
	ctx context.Context, account mailbox.AccountID, token MoveToken, maxPause time.Duration, f func(*Leaving) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	committing := false
	err := s.onConn(ctx, func(c *pgx.Conn) error {
		if err := s.jumpFirst(ctx, c, jumpAccount(account)); err != nil {
			return err
		}
		l := &Leaving{s: s, ctx: ctx, c: c, id: account}
		err := l.lock(token, maxPause)
		for stateOf(err) == stateLocked || transient(err) { // until ctx ends
			rollback(ctx, c)
			err = l.lock(token, maxPause)
		}
		if err != nil {
			return err
		}
		if err := f(l); err != nil {
			return err
		}
		committing = true
		return send(ctx, c, l.leave())
	})
	if committing && severed(err) {
		return s.resolveDeparture(account, err)
	}
	return failure(opMove, err)
}

// lock locks all rows that writers of the account lock, in the same order, and loads them. If this
// process hangs, the server ends the transaction after maxPause, so writers wait no longer.
func (l *Leaving) lock(token MoveToken, maxPause time.Duration) error {
	const (
		setTimeouts = `SELECT set_config('statement_timeout', $1, true),
			set_config('lock_timeout', $1, true),
			set_config('idle_in_transaction_session_timeout', $1, true)`
		lockOwnDeparture = `SELECT true FROM departures WHERE account = $1 AND token = $2 AND NOT gone FOR UPDATE`
		lockUser         = `SELECT 1 FROM users WHERE account = (SELECT account FROM accounts WHERE id = $1) FOR UPDATE`
		lockBoxes        = `SELECT 1 FROM mailboxes WHERE account = (SELECT account FROM accounts WHERE id = $1)
			ORDER BY id FOR UPDATE`
		lockAccount = `SELECT 1 FROM accounts WHERE id = $1 FOR UPDATE`
	)
	ms := fmt.Sprint(max(1, maxPause.Milliseconds())) // 0 would turn the timeouts off
	args := []any{l.id[:]}
	ours := false
	if err := send(l.ctx, l.c, []stmt{
		{SQL: `begin`},
		{SQL: setTimeouts, Args: []any{ms}},
		{SQL: lockOwnDeparture, Args: []any{l.id[:], token[:]}, Scan: records.Into(&ours)},
		{SQL: lockUser, Args: args},
		{SQL: lockBoxes, Args: args},
		{SQL: lockAccount, Args: args},
		// The account's lock prevents further mailboxes. Waiting for a mailbox that was just created
		// could be a deadlock, because its writer may need the account.
		{SQL: lockBoxes + ` NOWAIT`, Args: args},
		{SQL: schemaQuery, Scan: l.s.refuseNewerSchema},
	}); err != nil {
		return err
	}
	if !ours {
		return takenOver()
	}
	return l.load()
}

// leave returns the statements that remove the account. Its messages are removed later. Their blobs
// are removed too, because the copy has its own blobs. There are no events, because the mail itself
// has not changed.
func (l *Leaving) leave() []stmt {
	list := []stmt{}
	for _, sql := range []string{
		`INSERT INTO dead_boxes (account, box) SELECT account, box FROM mailboxes WHERE account = $1`,
		`DELETE FROM mailboxes WHERE account = $1`,
		`INSERT INTO dead_boxes (account, box) SELECT account, box FROM kept WHERE account = $1`,
		`DELETE FROM kept WHERE account = $1`,
		`DELETE FROM subscriptions WHERE account = $1`,
		`DELETE FROM names WHERE username IN (SELECT name FROM users WHERE account = $1)`,
		`DELETE FROM users WHERE account = $1`,
		`DELETE FROM accounts WHERE account = $1`,
		`INSERT INTO dead_accounts (account) VALUES ($1)`,
	} {
		list = append(list, stmt{SQL: sql, Args: []any{l.acct}})
	}
	return append(list,
		stmt{SQL: `UPDATE departures SET gone = true WHERE account = $1`, Args: []any{l.id[:]}},
		stmt{SQL: `commit`},
	)
}

// resolveDeparture finds out whether an account has left, after a COMMIT without an answer. It
// returns nil if the account has left, and otherwise an error with the given cause.
func (s *Store) resolveDeparture(account mailbox.AccountID, cause error) error {
	ctx, cancel := context.WithTimeout(s.ctx, s.o.ResolveTimeout)
	defer cancel()
	for {
		gone := false
		err := s.write(ctx, &request{op: opMove, run: func(t *tx) error {
			// If the transaction is still running, it has locked this row, and the statement waits
			// for its end.
			return t.Rows(lockDeparture, records.Into(&gone), account[:])
		}})
		switch {
		case err == nil && gone:
			return nil
		case err == nil:
			return unavailable(opMove, cause)
		case ctx.Err() != nil:
			return unknown(opMove, cause)
		}
		pause.Sleep(ctx, askEvery)
	}
}
