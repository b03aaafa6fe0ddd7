package postgres

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// While an account is being copied to this database, no request may find the copy. So the IDs of
// the account and its mailboxes have an additional last byte, and the names of the mailboxes begin
// with a control character, which real names cannot contain.
const (
	maskID   = "\x00"
	maskName = "\x01"
)

// An Arrival is an account that is being copied to this database. Only one goroutine may use it.
type Arrival struct {
	s     *Store
	id    mailbox.AccountID
	token MoveToken
	acct  int64                  // accounts.account
	boxes map[int64]*arrivingBox // by their numbers on the old shard

	threadsVerified bool           // the last Verify has found the threads equal
	since           *uint32        // the threads of all transactions with lower numbers have been copied; nil: unknown
	recount         bool           // the messages of all bodies must be counted again, see countOwners
	touched         map[int64]bool // bodies whose messages must be counted again

	faults  map[int64]string // of missing and damaged bodies, by their numbers on the old shard
	damaged map[string]bool  // see Damaged
}

// An arrivingBox records how much of a mailbox has been copied. It is a row of the table
// arriving_boxes.
type arrivingBox struct {
	box      int64
	id       []byte // nil: the mailbox must be copied from its beginning, or is deleted
	modseq   int64  // copied messages have all changes up to this ModSeq
	uid      int64  // messages up to this UID have been copied; see allUIDs
	logged   int64  // the expunge log has been copied up to this ModSeq
	verified int64  // changes up to this ModSeq have been compared; 0: none
}

// BeginArrival prepares this database for an account from another shard, or continues an earlier
// attempt.
func (s *Store) BeginArrival(
	ctx context.Context, account mailbox.AccountID, from string, token MoveToken,
) (*Arrival, error) {
	return s.result(ctx, &request{op: opMove}, func(t *tx) (*Arrival, error) {
		a := &Arrival{
			s:       s,
			id:      account,
			token:   token,
			boxes:   make(map[int64]*arrivingBox),
			recount: true,
			touched: make(map[int64]bool),
			faults:  make(map[int64]string),
			damaged: make(map[string]bool),
		}
		const lockArrival = `SELECT account, shard FROM arrivals WHERE id = $1 FOR UPDATE`
		var shard string
		if err := t.Rows(lockArrival, records.Into(&a.acct, &shard), account[:]); err != nil {
			return nil, err
		}
		if a.acct != 0 && shard == from {
			return a, a.resume(t)
		}
		if a.acct != 0 { // the account has left that shard since, so the old copy is outdated
			t.drop(a.acct)
		}
		return a, a.create(t, from)
	})
}

// resume takes over the copy of an earlier attempt, and reads how far that attempt has got.
func (a *Arrival) resume(t *tx) error {
	t.Exec(`UPDATE arrivals SET token = $2 WHERE id = $1`, a.id[:], a.token[:])
	const progress = `SELECT source, box, id, modseq, uid, logged FROM arriving_boxes WHERE account = $1`
	return t.Rows(progress, func(r records.Row) error {
		var source int64
		b := new(arrivingBox)
		err := r.Scan(&source, &b.box, &b.id, &b.modseq, &b.uid, &b.logged)
		a.boxes[source] = b
		return err
	}, a.acct)
}

// create adds an empty, hidden copy of the account.
func (a *Arrival) create(t *tx, from string) error {
	exists := refuse(mailbox.AlreadyExists, opMove, "the account is already on this shard")
	if err := t.require(exists, `SELECT NOT EXISTS (`+hasAccount+`)`, a.id[:]); err != nil {
		return err
	}
	const addAccount = `INSERT INTO accounts (id) VALUES ($1) RETURNING account`
	if err := t.Rows(addAccount, records.Into(&a.acct), masked(a.id[:])); err != nil {
		return err
	}
	const addArrival = `INSERT INTO arrivals (account, id, token, shard) VALUES ($1, $2, $3, $4)`
	t.Exec(addArrival, a.acct, a.id[:], a.token[:], from)
	return nil
}

// masked returns the ID that an account or a mailbox has while it is being copied.
func masked(id []byte) []byte { return slices.Concat(id, []byte(maskID)) }

// takenOver returns the error for a step of a move that another process has taken over.
func takenOver() error {
	return refuse(mailbox.InUse, opMove, "another process is moving the account")
}

// write runs f in a transaction that changes the copy. If another process has taken over the move,
// the error is of kind InUse.
func (a *Arrival) write(ctx context.Context, f func(*tx) error) error {
	return a.s.write(ctx, &request{op: opMove, run: func(t *tx) error {
		const lockArrival = `SELECT token = $2 FROM arrivals WHERE id = $1 FOR UPDATE`
		if err := t.require(takenOver(), lockArrival, a.id[:], a.token[:]); err != nil {
			return err
		}
		return f(t)
	}})
}

// exec runs one statement in a transaction that changes the copy.
func (a *Arrival) exec(ctx context.Context, sql string, args ...any) error {
	return a.write(ctx, func(t *tx) error {
		t.Exec(sql, args...)
		return nil
	})
}

// ArrivalToken returns the token of the move that copies an account to this database, or zero if
// there is none.
func (s *Store) ArrivalToken(ctx context.Context, account mailbox.AccountID) (token MoveToken, err error) {
	const query = `SELECT token FROM arrivals WHERE id = $1`
	err = s.rows(ctx, opMove, query, records.Into(records.ID(token[:])), account[:])
	return token, err
}

// DropArrival cancels the copy made with this token. Before that, the caller must call
// BeginDeparture with another token on the account's old shard. Otherwise the process that made the
// copy could still complete the move, and the account would be lost with the copy. Maintenance
// removes the messages of the copy later. The error is of kind InUse if another move has taken over
// the copy.
func (s *Store) DropArrival(ctx context.Context, account mailbox.AccountID, token MoveToken) error {
	return s.write(ctx, &request{op: opMove, run: func(t *tx) error {
		const lockArrival = `SELECT account, token = $2 FROM arrivals WHERE id = $1 FOR UPDATE`
		var acct int64
		sameToken := false
		err := t.Rows(lockArrival, records.Into(&acct, &sameToken), account[:], token[:])
		if err != nil || acct == 0 {
			return err
		}
		if !sameToken {
			return takenOver()
		}
		t.drop(acct)
		return nil
	}})
}

// drop removes the copy of an account. Maintenance removes its messages and threads later.
func (t *tx) drop(acct int64) {
	t.countOwners(acct)
	t.Exec(`INSERT INTO dead_boxes (account, box)
		SELECT DISTINCT account, box FROM messages WHERE account = $1`, acct)
	tables := []string{"mailboxes", "subscriptions", "expunged", "kept", "arriving_boxes", "arrivals", "accounts"}
	for _, table := range tables {
		t.Exec(`DELETE FROM `+table+` WHERE account = $1`, acct)
	}
	t.Exec(`INSERT INTO dead_accounts (account) VALUES ($1)`, acct)
}

// countOwners records how many messages share each body of an account, and removes bodies that no
// message has.
func (t *tx) countOwners(acct int64) {
	t.countOwnersWhere(`account = $1`, acct)
}

// countOwnersWhere is like countOwners for the bodies that an SQL condition selects by their columns
// account, which must be $1, and body.
func (t *tx) countOwnersWhere(where string, args ...any) {
	t.Exec(`DELETE FROM shared WHERE `+where, args...)
	t.Exec(`INSERT INTO shared (account, body, owners)
		SELECT $1, body, count(*) FROM messages WHERE `+where+`
		GROUP BY body HAVING count(*) > 1`, args...)
	t.Exec(`WITH dead AS (
			DELETE FROM bodies
			WHERE account = $1 AND body = ANY(ARRAY(
				SELECT body FROM bodies WHERE `+where+`
				EXCEPT SELECT body FROM messages WHERE account = $1))
			RETURNING blob)
		INSERT INTO dead_blobs (blob)
		SELECT DISTINCT blob FROM dead WHERE blob IS NOT NULL
		ON CONFLICT DO NOTHING`, args...)
}

// Activate makes the copy of an account usable after the account has left the other shard. It may
// be called twice. If the copy is incomplete, Activate fails. No mail is lost then: an account
// leaves its old shard only when the copy is complete.
func (s *Store) Activate(ctx context.Context, account mailbox.AccountID) error {
	return s.write(ctx, &request{op: opMove, run: func(t *tx) error {
		const lockArrival = `SELECT account, owner::text FROM arrivals WHERE id = $1 FOR UPDATE`
		var acct int64
		var owner *string // nil until Seal
		if err := t.Rows(lockArrival, records.Into(&acct, &owner), account[:]); err != nil {
			return err
		}
		if acct == 0 {
			return t.checkActivated(account)
		}
		if owner == nil {
			err := fmt.Errorf("account %s was moved to this shard before its copy was complete", account)
			return corrupt(opMove, err)
		}
		return t.unmask(acct, account, *owner)
	}})
}

// checkActivated returns an error unless an account is on this shard, or has moved on to another.
func (t *tx) checkActivated(account mailbox.AccountID) error {
	const hereOrGone = `SELECT true FROM accounts WHERE id = $1
		UNION ALL SELECT true FROM departures WHERE account = $1 AND gone`
	missing := corrupt(opMove, fmt.Errorf("account %s was moved to this shard, but is missing", account))
	return t.require(missing, hereOrGone, account[:])
}

// unmask gives a complete copy its real IDs and names, and adds its user from Leaving.owner.
func (t *tx) unmask(acct int64, account mailbox.AccountID, owner string) error {
	var user struct {
		Name  string   `json:"name"`
		Names []string `json:"names"`
	}
	if err := json.Unmarshal([]byte(owner), &user); err != nil {
		return corrupt(opMove, err)
	}
	t.Exec(`UPDATE accounts SET id = $2 WHERE account = $1`, acct, account[:])
	t.Exec(`UPDATE mailboxes m SET id = b.id, name = b.name
		FROM arriving_boxes b
		WHERE b.account = $1 AND m.account = $1 AND m.box = b.box AND b.id IS NOT NULL`, acct)
	if user.Name != "" {
		// The statement names the columns, because the table may have got another column since the
		// row was read.
		t.Exec(`INSERT INTO users (account, `+records.UserColumns+`)
			SELECT $1, `+records.UserColumns+`
			FROM jsonb_populate_record(NULL::users, $2::text::jsonb)`, acct, owner)
		t.Exec(`INSERT INTO names (name, username)
			SELECT name, $1 FROM unnest($2::text[]) AS name`, user.Name, user.Names)
	}
	t.Exec(`DELETE FROM arriving_boxes WHERE account = $1`, acct)
	t.Exec(`DELETE FROM arrivals WHERE account = $1`, acct)
	t.Exec(`DELETE FROM departures WHERE account = $1`, account[:]) // the account may once have left this shard
	return nil
}
