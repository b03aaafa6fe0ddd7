package postgres

import (
	"cmp"
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// A Directory records the shard of each account, and the account of each name. It is in the
// database of the first shard.
type Directory struct{ s *Store }

// Directory returns the directory in this database.
func (s *Store) Directory() Directory { return Directory{s} }

// A PlaceState is the state of an account in the directory. Values are never reused.
type PlaceState int16

// The states of a Place.
const (
	Adding   PlaceState = 0 // the account may not exist yet
	Settled  PlaceState = 1
	Removing PlaceState = 2 // the account may already be gone
)

// A Place is the directory's entry of one account.
type Place struct {
	Account  mailbox.AccountID
	UserName string
	Shard    string
	State    PlaceState
	Moving   string // the shard that the account is being moved to, or empty
}

const placeQuery = `SELECT d.account, d.username, d.shard, d.state, coalesce(d.moving, '') FROM directory d `

func (p *Place) columns() []any {
	return []any{records.ID(p.Account[:]), &p.UserName, &p.Shard, &p.State, &p.Moving}
}

// Find returns the entry of an account, or an error of kind NonExistent.
func (d Directory) Find(ctx context.Context, account mailbox.AccountID) (Place, error) {
	return d.find(ctx, placeQuery+`WHERE d.account = $1`, account[:])
}

// FindName returns the entry of the account with this name or alias, or an error of kind
// NonExistent.
func (d Directory) FindName(ctx context.Context, name string) (Place, error) {
	if !records.Text(name) {
		name = ""
	}
	return d.find(ctx, placeQuery+`WHERE d.account = (SELECT account FROM directory_names WHERE name = $1)`, name)
}

func (d Directory) find(ctx context.Context, query string, arg any) (p Place, err error) {
	const op = "find account"
	if err := d.s.rows(ctx, op, query, records.Into(p.columns()...), arg); err != nil {
		return p, err
	}
	if p.Account.IsZero() {
		return p, refuse(mailbox.NonExistent, op, "no such account")
	}
	return p, nil
}

// Moves returns the entries of all accounts that are being moved.
func (d Directory) Moves(ctx context.Context) (list []Place, err error) {
	const query = placeQuery + `WHERE d.moving IS NOT NULL`
	err = d.s.rows(ctx, "find moves", query, records.Collect(&list, (*Place).columns))
	return list, err
}

// change locks the entry of an account and calls f to change it.
func (d Directory) change(ctx context.Context, op string, account mailbox.AccountID, f func(*tx, Place) error) error {
	return d.s.write(ctx, &request{op: op, run: func(t *tx) error {
		const lock = placeQuery + `WHERE d.account = $1 FOR UPDATE`
		var p Place
		if err := t.Rows(lock, records.Into(p.columns()...), account[:]); err != nil {
			return err
		}
		if p.Account.IsZero() {
			return refuse(mailbox.NonExistent, op, "no such account")
		}
		return f(t, p)
	}})
}

// claim assigns names to an account. The error is of kind AlreadyExists if another account has one
// of them.
func (t *tx) claim(op string, account mailbox.AccountID, names []string) error {
	for _, name := range names {
		if name == "" || !records.Text(name) {
			return refuse(mailbox.Cannot, op, "a name must be non-empty, valid text")
		}
		// This statement waits for a transaction that is adding the same name.
		t.Exec(`INSERT INTO directory_names (name, account) VALUES ($1, $2) ON CONFLICT DO NOTHING`, name, account[:])
		const isOurs = `SELECT account = $2 FROM directory_names WHERE name = $1`
		taken := refuse(mailbox.AlreadyExists, op, "the name "+name+" is taken")
		if err := t.require(taken, isOurs, name, account[:]); err != nil {
			return err
		}
	}
	return nil
}

// Add adds an entry with the user's name and aliases, in the state Adding. The user's name may
// already have an entry in this state, from an attempt that was perhaps not completed. Then Add
// returns that entry. The error is of kind AlreadyExists if a name is taken.
func (d Directory) Add(ctx context.Context, p Place, aliases []string) (Place, error) {
	const op = "add user"
	return d.s.result(ctx, &request{op: op}, func(t *tx) (Place, error) {
		const lock = placeQuery + `WHERE d.account = (SELECT account FROM directory_names WHERE name = $1) FOR UPDATE`
		var old Place
		if err := t.Rows(lock, records.Into(old.columns()...), p.UserName); err != nil {
			return old, err
		}
		switch {
		case old.Account.IsZero():
			t.Exec(`INSERT INTO directory (account, username, shard, state) VALUES ($1, $2, $3, $4)`,
				p.Account[:], p.UserName, p.Shard, int16(Adding))
			old = p
		case old.UserName != p.UserName || old.State != Adding:
			return old, refuse(mailbox.AlreadyExists, op, "the name "+p.UserName+" is taken")
		}
		return old, t.claim(op, old.Account, append([]string{p.UserName}, aliases...))
	})
}

// Claim assigns further names to an account. The error is of kind AlreadyExists if another account
// has one of them.
func (d Directory) Claim(ctx context.Context, account mailbox.AccountID, names []string) error {
	const op = "change user"
	return d.change(ctx, op, account, func(t *tx, _ Place) error { return t.claim(op, account, names) })
}

// Settle confirms that the account exists, with the user's name and these aliases, and releases its
// other names. The error is of kind NonExistent if the entry is missing or the account is being
// removed.
func (d Directory) Settle(ctx context.Context, account mailbox.AccountID, aliases []string) error {
	return d.Rename(ctx, account, "", aliases)
}

// Rename is like Settle, but also replaces the user's name in the directory, unless name is empty.
// Call it after the account's shard has changed the name.
func (d Directory) Rename(ctx context.Context, account mailbox.AccountID, name string, aliases []string) error {
	const op = "settle account"
	return d.change(ctx, op, account, func(t *tx, p Place) error {
		if p.State == Removing {
			return refuse(mailbox.NonExistent, op, "no such account")
		}
		name := cmp.Or(name, p.UserName)
		names := append(slices.Clone(aliases), name)
		t.Exec(`UPDATE directory SET state = $2, username = $3 WHERE account = $1`, account[:], int16(Settled), name)
		t.Exec(`DELETE FROM directory_names WHERE account = $1 AND name <> ALL($2)`, account[:], names)
		return t.claim(op, account, names)
	})
}

// Remove marks the account as being removed. After that, other requests treat it as missing. The
// error is of kind InUse while the account is being moved.
func (d Directory) Remove(ctx context.Context, account mailbox.AccountID) error {
	const op = "remove user"
	return d.change(ctx, op, account, func(t *tx, p Place) error {
		if p.Moving != "" {
			return refuse(mailbox.InUse, op, "the account is being moved to shard "+p.Moving)
		}
		t.Exec(`UPDATE directory SET state = $2 WHERE account = $1`, account[:], int16(Removing))
		return nil
	})
}

// BeginMove records that an account is being moved to another shard. The error is of kind InUse if
// the account is being moved elsewhere, added or removed.
func (d Directory) BeginMove(ctx context.Context, account mailbox.AccountID, from, to string) error {
	return d.change(ctx, opMove, account, func(t *tx, p Place) error {
		switch {
		case p.Shard != from || p.Moving != "" && p.Moving != to:
			return takenOver()
		case p.State != Settled:
			return refuse(mailbox.InUse, opMove, "the account is being added or removed")
		}
		t.Exec(`UPDATE directory SET moving = $2 WHERE account = $1`, account[:], to)
		return nil
	})
}

// EndMove records that an account has left p.Shard and is on p.Moving now. It may be called twice.
func (d Directory) EndMove(ctx context.Context, p Place) error {
	const end = `UPDATE directory SET shard = $3, moving = NULL WHERE account = $1 AND shard = $2`
	return d.s.exec(ctx, opMove, end, p.Account[:], p.Shard, p.Moving)
}

// CancelMove records that an account stays on its shard.
func (d Directory) CancelMove(ctx context.Context, p Place) error {
	const cancel = `UPDATE directory SET moving = NULL WHERE account = $1 AND shard = $2 AND moving = $3`
	return d.s.exec(ctx, opMove, cancel, p.Account[:], p.Shard, p.Moving)
}

// Abandon removes the entry of a user who could not be added, unless another process has added the
// user meanwhile.
func (d Directory) Abandon(ctx context.Context, account mailbox.AccountID) error {
	const remove = `WITH gone AS (DELETE FROM directory WHERE account = $1 AND state = $2 RETURNING account)
		DELETE FROM directory_names WHERE account IN (SELECT account FROM gone)`
	return d.s.exec(ctx, "add user", remove, account[:], int16(Adding))
}

// Forget removes the entry of an account that no longer exists.
func (d Directory) Forget(ctx context.Context, account mailbox.AccountID) error {
	const remove = `WITH names AS (DELETE FROM directory_names WHERE account = $1)
		DELETE FROM directory WHERE account = $1`
	return d.s.exec(ctx, "remove user", remove, account[:])
}

// Shards returns the names of the shards that have accounts.
func (d Directory) Shards(ctx context.Context) (names []string, err error) {
	err = d.s.rows(ctx, "read directory", `SELECT DISTINCT shard FROM directory ORDER BY shard`, records.Column(&names))
	return names, err
}

// An Entry is a Place with all names of its user, sorted.
type Entry struct {
	Place
	Names []string
}

const entryQuery = `SELECT d.account, d.username, d.shard, d.state, coalesce(d.moving, ''),
		ARRAY(SELECT n.name FROM directory_names n WHERE n.account = d.account ORDER BY n.name)
	FROM directory d `

func (e *Entry) columns() []any { return append(e.Place.columns(), &e.Names) }

// Entries returns all entries.
func (d Directory) Entries(ctx context.Context) (list []Entry, err error) {
	err = d.s.rows(ctx, "read directory", entryQuery+`ORDER BY d.username`, records.Collect(&list, (*Entry).columns))
	return list, err
}

// EntryNamed is FindName for an Entry.
func (d Directory) EntryNamed(ctx context.Context, name string) (e Entry, err error) {
	const op = "find account"
	if records.Text(name) {
		const query = entryQuery + `WHERE d.account = (SELECT account FROM directory_names WHERE name = $1)`
		err = d.s.rows(ctx, op, query, records.Into(e.columns()...), name)
	}
	if err == nil && e.Account.IsZero() {
		return e, refuse(mailbox.NonExistent, op, "no such account")
	}
	return e, err
}
