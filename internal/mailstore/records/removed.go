package records

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/importlog"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// removedMask is appended to the IDs of a removed account and its mailboxes, which hides them from
// all requests. PostgreSQL marks arriving accounts with another byte.
const removedMask = "\x01"

// RemovedID returns the ID that an account has in the database after its removal.
func RemovedID(id mailbox.AccountID) []byte { return append(id[:], removedMask...) }

const opRemove = "remove user"

const mailboxesOf = `SELECT m.id, m.name FROM mailboxes m
	WHERE m.account = (SELECT account FROM accounts WHERE id = $1)
	ORDER BY m.id FOR UPDATE`

// lockMailboxes locks the mailboxes of an account, and returns an event of the given kind for each.
func lockMailboxes(t Tx, kind mailbox.EventKind, account mailbox.AccountID, id []byte) (list []mailbox.Event, err error) {
	err = t.Rows(mailboxesOf, Collect(&list, func(e *mailbox.Event) []any {
		e.Kind, e.Account = kind, account
		return []any{ID(e.Mailbox[:]), &e.Name}
	}), id)
	return list, err
}

// RemoveUser implements mailstore.Users.
func (s *Store) RemoveUser(ctx context.Context, account mailbox.AccountID, check func(mailbox.User) error) error {
	return s.db.Write(ctx, opRemove, mailbox.AccountID{}, func(t Tx) error {
		u, err := lockUser(t, opRemove, ofAccount, account[:])
		if err == nil && check != nil {
			err = check(u)
		}
		if err != nil {
			return err
		}
		t.Exec(mailboxesOf, u.Account[:])
		a, err := t.Account(opRemove, u.Account)
		if err != nil {
			return err
		}
		// Read them again: now that the account is locked, no further mailbox can be created.
		boxes, err := lockMailboxes(t, mailbox.EventDeleted, a.ID, a.ID[:])
		if err != nil {
			return err
		}
		if err := s.hide(t, a, u, boxes); err != nil {
			return err
		}
		if s.o.RemovedRetention <= 0 {
			deleteRemoved(t, a.Number)
		}
		t.Emit(append(boxes, mailbox.UserChanged(&u, true))...)
		return nil
	})
}

// hide frees the names of a user, ends the membership in shared quotas, and hides the account.
func (s *Store) hide(t Tx, a Account, u mailbox.User, boxes []mailbox.Event) error {
	quotas, err := t.LeaveQuotas(a, mailbox.DomainQuota(u.Name))
	if err != nil {
		return err
	}
	owner, err := semantics.Owner{User: u, Quotas: quotas}.Format()
	if err != nil {
		return err
	}
	t.Exec(`INSERT INTO removed_accounts (account, at, owner) VALUES ($1, $2, $3)`, a.Number, t.Now(), owner)
	t.Exec(`DELETE FROM names WHERE username = $1`, u.Name)
	t.Exec(`DELETE FROM users WHERE account = $1`, a.Number)
	t.Exec(`UPDATE accounts SET id = $2 WHERE account = $1`, a.Number, RemovedID(a.ID))
	for _, b := range boxes {
		t.Exec(`UPDATE mailboxes SET id = $2 WHERE id = $1`, b.Mailbox[:], append(b.Mailbox[:], removedMask...))
	}
	return nil
}

// deleteRemoved deletes a hidden account. Maintenance deletes its messages later, in steps.
func deleteRemoved(t Tx, number int64) {
	for _, sql := range []string{
		`DELETE FROM grants WHERE mailbox IN (SELECT substr(id, 1, 16) FROM mailboxes WHERE account = $1)`,
		`DELETE FROM grants WHERE member = (SELECT substr(id, 1, 16) FROM accounts WHERE account = $1)`,
		`DELETE FROM user_groups WHERE member = (SELECT substr(id, 1, 16) FROM accounts WHERE account = $1)`,
		`DELETE FROM seen WHERE guest = (SELECT substr(id, 1, 16) FROM accounts WHERE account = $1)`,
		`DELETE FROM entries WHERE kind = '` + importlog.Kind + `'
			AND account = (SELECT substr(id, 1, 16) FROM accounts WHERE account = $1)`,
		`INSERT INTO dead_boxes (account, box) SELECT account, box FROM mailboxes WHERE account = $1`,
		`DELETE FROM mailboxes WHERE account = $1`,
		`INSERT INTO dead_boxes (account, box) SELECT account, box FROM kept WHERE account = $1`,
		`DELETE FROM kept WHERE account = $1`,
		`DELETE FROM subscriptions WHERE account = $1`,
		`DELETE FROM accounts WHERE account = $1`,
		`DELETE FROM removed_accounts WHERE account = $1`,
		`INSERT INTO dead_accounts (account) VALUES ($1)`,
	} {
		t.Exec(sql, number)
	}
}

// ClearRemoved deletes one removed account whose retention is over at the time now, and reports
// whether there was one.
func ClearRemoved(s *Store, t Tx, now time.Time) (more bool, err error) {
	const lockExpired = `SELECT account FROM removed_accounts WHERE at <= $1 LIMIT 1 FOR UPDATE`
	var number int64
	err = t.Rows(lockExpired, Into(&number), now.Add(-s.o.RemovedRetention))
	if err != nil || number == 0 {
		return false, err
	}
	deleteRemoved(t, number)
	return true, nil
}

// RemovedUserList implements mailstore.RemovedUsers.
func (s *Store) RemovedUserList(ctx context.Context) ([]mailbox.RemovedUser, error) {
	return s.removedUsers(ctx, "")
}

// RemovedNamed implements mailstore.RemovedUsers.
func (s *Store) RemovedNamed(ctx context.Context, name string) ([]mailbox.RemovedUser, error) {
	quoted, err := json.Marshal(name) // as in semantics.Owner.Format
	if err != nil {
		return nil, err
	}
	list, err := s.removedUsers(ctx, `WHERE `+contains("r.owner", "$1"), string(quoted))
	return slices.DeleteFunc(list, func(u mailbox.RemovedUser) bool { return u.User.Name != name }), err
}

// removedUsers returns the removed users whom a WHERE clause selects.
func (s *Store) removedUsers(ctx context.Context, where string, args ...any) (list []mailbox.RemovedUser, err error) {
	query := `SELECT r.at, r.owner, a.storage, a.messages
		FROM removed_accounts r JOIN accounts a ON a.account = r.account ` + where + `
		ORDER BY r.at, r.account`
	err = s.rows(ctx, "list removed users", query, func(r Row) error {
		var u mailbox.RemovedUser
		var text string
		if err := r.Scan(&u.Removed, &text, &u.Usage.Storage, &u.Usage.Messages); err != nil {
			return err
		}
		owner, err := semantics.ParseOwner(text)
		u.User = owner.User
		u.Removed = u.Removed.UTC().Truncate(time.Second)
		u.Until = u.Removed.Add(s.o.RemovedRetention)
		list = append(list, u)
		return err
	}, args...)
	return list, err
}

// lockRemoved finds and locks a removed account.
func lockRemoved(t Tx, op string, id mailbox.AccountID) (a Account, owner string, err error) {
	const lock = `SELECT r.account, r.owner FROM removed_accounts r
		WHERE r.account = (SELECT account FROM accounts WHERE id = $1) FOR UPDATE`
	a.ID = id
	err = t.Rows(lock, Into(&a.Number, &owner), RemovedID(id))
	if err == nil && a.Number == 0 {
		err = refuse(mailbox.NonExistent, op, "no such removed account")
	}
	return a, owner, err
}

// RestoreUser implements mailstore.RemovedUsers.
func (s *Store) RestoreUser(ctx context.Context, account mailbox.AccountID, name string) (mailbox.User, error) {
	const op = "restore user"
	var restored mailbox.User
	if err := s.db.Write(ctx, op, mailbox.AccountID{}, func(t Tx) error {
		a, text, err := lockRemoved(t, op, account)
		if err != nil {
			return err
		}
		owner, err := semantics.ParseOwner(text)
		if err != nil {
			return err
		}
		u := owner.User
		u.Name, u.ConsoleLogins = name, nil
		if u.Aliases, err = freeNames(t, u.Aliases, name); err != nil {
			return err
		}
		if err := nameUser(t, op, &u); err != nil {
			return err
		}
		boxes, err := lockMailboxes(t, mailbox.EventCreated, account, RemovedID(account))
		if err != nil {
			return err
		}
		t.Exec(`UPDATE accounts SET id = $2 WHERE account = $1`, a.Number, account[:])
		t.Exec(`UPDATE mailboxes SET id = substr(id, 1, 16) WHERE account = $1`, a.Number)
		domain := mailbox.DomainQuota(name) // the user joins it by insertUser
		t.JoinQuotas(a, slices.DeleteFunc(owner.Quotas, func(q string) bool { return q == domain }))
		if err := insertUser(t, &u); err != nil {
			return err
		}
		t.Exec(`DELETE FROM removed_accounts WHERE account = $1`, a.Number)
		t.Emit(append(boxes, mailbox.UserChanged(&u, false))...)
		restored = u
		return nil
	}); err != nil {
		return mailbox.User{}, err
	}
	return restored, nil
}

// freeNames returns those aliases that differ from the user's name and that nobody else has.
func freeNames(t Tx, aliases []string, name string) (free []string, err error) {
	for _, alias := range aliases {
		var taken []string
		if err := t.Rows(`SELECT name FROM names WHERE name = $1`, Column(&taken), alias); err != nil {
			return nil, err
		}
		if len(taken) == 0 && alias != name {
			free = append(free, alias)
		}
	}
	return free, nil
}

// DeleteRemoved implements mailstore.RemovedUsers.
func (s *Store) DeleteRemoved(ctx context.Context, account mailbox.AccountID) error {
	const op = "delete removed account"
	return s.db.Write(ctx, op, mailbox.AccountID{}, func(t Tx) error {
		a, _, err := lockRemoved(t, op, account)
		if err == nil {
			deleteRemoved(t, a.Number)
		}
		return err
	})
}
