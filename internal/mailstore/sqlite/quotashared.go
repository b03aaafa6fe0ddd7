package sqlite

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// sharedQuery reads shared quotas. Triggers of the database keep their usage right. The caller
// appends a WHERE clause.
const sharedQuery = `SELECT q.name,
		q.storage_limit, q.messages_limit, q.mailboxes_limit,
		q.each_storage, q.each_messages, q.each_mailboxes,
		q.storage, q.messages, q.mailboxes, q.accounts
	FROM shared_quotas q `

func scanShared(r *sqlite3.Stmt) mailbox.SharedQuota {
	q := mailbox.SharedQuota{
		Name:     r.Text(0),
		Limits:   mailbox.QuotaLimits{Storage: r.Int(1), Messages: r.Int(2), Mailboxes: r.Int(3)},
		Usage:    mailbox.QuotaUsage{Storage: r.Int(7), Messages: r.Int(8), Mailboxes: r.Int(9)},
		Accounts: r.Int(10),
	}
	if !r.Null(4) {
		q.Each = &mailbox.QuotaLimits{Storage: r.Int(4), Messages: r.Int(5), Mailboxes: r.Int(6)}
	}
	return q
}

// sharedOf returns the shared quotas of an account.
func sharedOf(c *sqlite3.Conn, acct int64) ([]mailbox.SharedQuota, error) {
	const query = sharedQuery + `JOIN quota_members m ON m.name = q.name WHERE m.account = ? ORDER BY q.name`
	return collect(c, query, scanShared, acct)
}

// fitsShared returns the shared quotas of an account, or an error of kind OverQuota if the additional
// usage exceeds one of them.
func fitsShared(c *sqlite3.Conn, op string, acct int64, add mailbox.QuotaUsage) ([]mailbox.SharedQuota, error) {
	list, err := sharedOf(c, acct)
	if err != nil {
		return nil, err
	}
	for i := range list {
		if !list[i].Limits.Fits(list[i].Usage, add) {
			return nil, semantics.OverShared(op, list[i].Name)
		}
	}
	return list, nil
}

// SharedQuotaList implements mailstore.Quotas.
func (s *Store) SharedQuotaList(ctx context.Context) (list []mailbox.SharedQuota, err error) {
	const addedUsers = `SELECT u.name FROM quota_members m JOIN users u ON u.account = m.account
		WHERE m.name = ? AND NOT m.domain
		ORDER BY u.name`
	err = s.read(ctx, "list shared quotas", func(c *sqlite3.Conn) (err error) {
		list, err = collect(c, sharedQuery+`ORDER BY q.name`, scanShared)
		if err != nil {
			return err
		}
		for i := range list {
			list[i].Added, err = collect(c, addedUsers, firstText, list[i].Name)
			if err != nil {
				return err
			}
		}
		return nil
	})
	return list, err
}

// AllQuotas implements mailstore.Quotas.
func (s *Store) AllQuotas(ctx context.Context, account mailbox.AccountID) (own mailbox.Quota, shared []mailbox.SharedQuota, err error) {
	const op = "read quota"
	err = s.read(ctx, op, func(c *sqlite3.Conn) (err error) {
		if own, err = s.accountQuota(c, op, account); err != nil {
			return err
		}
		if own.Limits.Mailboxes > 0 {
			if err := countMailboxes(c, &own); err != nil {
				return err
			}
		}
		acct, err := accountNumber(c, op, account)
		if err != nil {
			return err
		}
		shared, err = sharedOf(c, acct)
		return err
	})
	return own, shared, err
}

// SetSharedQuota implements mailstore.Quotas.
func (s *Store) SetSharedQuota(ctx context.Context, name string, c mailbox.SharedQuotaChange) error {
	const op = "set quota"
	if err := mailbox.CheckSharedQuota(name); err != nil {
		return err
	}
	return s.write(ctx, op, func(t *tx) error {
		if !t.hasRow(`SELECT 1 FROM shared_quotas WHERE name = ?`, name) {
			t.Exec(`INSERT INTO shared_quotas (name, storage_limit, messages_limit, mailboxes_limit) VALUES (?, -1, -1, 0)`, name)
			// The quota of a domain is named "@domain", and includes all its users.
			t.Exec(`INSERT INTO quota_members (account, name, domain)
				SELECT account, ?1, 1 FROM users WHERE substr(name, -length(?1)) = ?1`, name)
		}
		records.SetSharedLimits(t, name, c)
		return t.changeMembers(op, name, c)
	})
}

func (t *tx) changeMembers(op, name string, c mailbox.SharedQuotaChange) error {
	for _, step := range []struct {
		sql  string
		list []mailbox.AccountID
	}{
		{`INSERT OR IGNORE INTO quota_members (account, name, domain) VALUES (?, ?, 0)`, c.Add},
		{`DELETE FROM quota_members WHERE account = ? AND name = ? AND NOT domain`, c.Remove},
	} {
		for _, id := range step.list {
			acct, err := accountNumber(t.c, op, id)
			if err != nil {
				return err
			}
			t.Exec(step.sql, acct, name)
		}
	}
	return nil
}

// RemoveSharedQuota implements mailstore.Quotas.
func (s *Store) RemoveSharedQuota(ctx context.Context, name string) error {
	const op = "remove quota"
	return s.write(ctx, op, func(t *tx) error {
		if !t.hasRow(`SELECT 1 FROM shared_quotas WHERE name = ?`, name) {
			return refuse(mailbox.NonExistent, op, "no such shared quota")
		}
		t.Exec(`DELETE FROM quota_members WHERE name = ?`, name)
		t.Exec(`DELETE FROM shared_quotas WHERE name = ?`, name)
		return nil
	})
}
