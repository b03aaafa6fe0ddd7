package sqlite

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// shared has the methods that all SQL stores share.
type shared = records.Store

func newShared(s *Store) *shared {
	return records.New(access{s}, records.Options{
		DefaultMailboxes: s.o.DefaultMailboxes,
		MaxMailboxes:     s.o.MaxMailboxes,
		AnnotationSize:   s.o.AnnotationSize,
		RemovedRetention: s.o.RemovedRetention,
		// Each new message writes the row of its account, so long texts are in another table.
		Annotations: `(SELECT list FROM annotations n WHERE n.account = a.account)`,
		SaveAnnotations: `INSERT INTO annotations (account, list) VALUES ($1, $2)
			ON CONFLICT (account) DO UPDATE SET list = excluded.list`,
		UserName: func(id string) string {
			return `coalesce((SELECT u.name FROM users u JOIN accounts a ON a.account = u.account WHERE a.id = ` + id + `), '')`
		},
	})
}

// An access lets package records use a Store.
type access struct{ s *Store }

// Read implements records.Database.
func (a access) Read(ctx context.Context, op string, list ...records.Statement) error {
	return a.s.read(ctx, op, func(c *sqlite3.Conn) error {
		for _, st := range list {
			if err := rows(c, st.SQL, func(r *sqlite3.Stmt) error { return st.Scan(r) }, st.Args...); err != nil {
				return err
			}
		}
		return nil
	})
}

// Write implements records.Database.
func (a access) Write(ctx context.Context, op string, _ mailbox.AccountID, run func(records.Tx) error) error {
	return a.s.write(ctx, op, func(t *tx) error { return run(t) })
}

// Now implements records.Tx.
func (t *tx) Now() time.Time { return t.now }

// Rows implements records.Tx.
func (t *tx) Rows(sql string, scan func(records.Row) error, args ...any) error {
	return t.rows(sql, func(r *sqlite3.Stmt) error { return scan(r) }, args...)
}

// Account implements records.Tx.
func (t *tx) Account(op string, id mailbox.AccountID) (records.Account, error) {
	number, err := accountNumber(t.c, op, id)
	return records.Account{Number: number, ID: id}, err
}

// ChangeDomain implements records.Tx.
func (t *tx) ChangeDomain(account mailbox.AccountID, _, newDomain string) {
	t.Exec(`DELETE FROM quota_members
		WHERE account = (SELECT account FROM accounts WHERE id = ?1) AND domain AND name <> ?2`,
		account[:], newDomain)
	t.Exec(`INSERT INTO quota_members (account, name, domain)
		SELECT a.account, q.name, 1 FROM accounts a, shared_quotas q WHERE a.id = ?1 AND q.name = ?2
		ON CONFLICT (account, name) DO UPDATE SET domain = 1`,
		account[:], newDomain)
}

// LeaveQuotas implements records.Tx. The account is about to be removed, so it waits for the end of
// large changes.
func (t *tx) LeaveQuotas(a records.Account, _ string) (added []string, err error) {
	if err := t.rows(`SELECT box FROM mailboxes WHERE account = ?`, func(r *sqlite3.Stmt) error {
		t.touch(r.Int(0))
		return nil
	}, a.Number); err != nil {
		return nil, err
	}
	added, err = collect(t.c, `SELECT name FROM quota_members WHERE account = ? AND NOT domain ORDER BY name`, firstText, a.Number)
	t.Exec(`DELETE FROM quota_members WHERE account = ?`, a.Number)
	return added, err
}

// JoinQuotas implements records.Tx.
func (t *tx) JoinQuotas(a records.Account, names []string) {
	for _, name := range names {
		t.Exec(`INSERT INTO quota_members (account, name, domain)
			SELECT ?, name, 0 FROM shared_quotas WHERE name = ?`, a.Number, name)
	}
}

// RecordLogins implements mailstore.Users.
func (s *Store) RecordLogins(ctx context.Context, logins map[string]mailbox.LastLogin) error {
	return s.write(ctx, "record logins", func(t *tx) error {
		for name, l := range logins {
			t.Exec(`UPDATE users SET last_login = ?1 WHERE name = ?2 AND last_login < ?1`, semantics.FormatLastLogin(l), name)
		}
		return nil
	})
}

// DeleteRemoved implements mailstore.RemovedUsers.
func (s *Store) DeleteRemoved(ctx context.Context, account mailbox.AccountID) error {
	err := s.shared.DeleteRemoved(ctx, account)
	if err == nil {
		s.clearSoon()
	}
	return err
}
