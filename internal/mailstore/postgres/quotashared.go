package postgres

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// A shared limit is divided, so that writers do not wait for each other
// (docs/internals/design/postgresql.md#shared-quotas). Each account has a part, and each of several
// databases a share. Triggers add up the accounts in quota_sums; the view quota_faults has the
// differences between these sums and the accounts.
//
// The name of a shared quota begins with "@". So in this file, a user's name ends with the name of
// a quota (SQL function right) only if it is the quota of the user's domain.

// sums adds up the accounts of the shared quota q. The sum of the parts includes the usage that
// exceeds a part.
const sums = `LATERAL (
	SELECT coalesce(sum(accounts), 0)::bigint AS accounts,
		coalesce(sum(mailboxes), 0)::bigint AS mailboxes,
		coalesce(sum(storage), 0)::bigint AS storage,
		coalesce(sum(messages), 0)::bigint AS messages,
		least(coalesce(sum(part_storage), 0), 9223372036854775807)::bigint AS part_storage,
		least(coalesce(sum(part_messages), 0), 9223372036854775807)::bigint AS part_messages,
		count(*) AS rows
	FROM quota_sums WHERE name = q.name) AS u `

// correctSums makes the sums of all shared quotas equal to the sums of their accounts. Only one
// transaction at a time may run it: lockSums ensures this.
const (
	lockSums    = `SELECT pg_advisory_xact_lock(hashtextextended('shared quotas', 0))`
	correctSums = `INSERT INTO quota_sums (name, accounts, mailboxes, storage, messages, part_storage, part_messages)
		SELECT name, accounts, mailboxes, storage, messages, part_storage, part_messages FROM quota_faults`
)

const (
	// sumRows is the number of rows in quota_sums above which those of one quota are replaced by
	// their sum.
	sumRows = 100
	// addUp replaces the rows of the quotas $1. The sums are right at any moment, even if two
	// transactions run this statement.
	addUp = `WITH old AS (SELECT name, id FROM quota_sums WHERE name = ANY($1) FOR UPDATE SKIP LOCKED),
		gone AS (DELETE FROM quota_sums s USING old WHERE s.name = old.name AND s.id = old.id RETURNING s.*)
		INSERT INTO quota_sums (name, accounts, mailboxes, storage, messages, part_storage, part_messages)
		SELECT name, sum(accounts), sum(mailboxes), sum(storage), sum(messages), sum(part_storage), sum(part_messages)
		FROM gone GROUP BY name`
)

// addUpSums shortens the table quota_sums.
func (t *tx) addUpSums() (more bool, err error) {
	var names []string
	err = t.Rows(`SELECT name FROM quota_sums GROUP BY name HAVING count(*) > $1`, records.Column(&names), sumRows)
	if len(names) > 0 {
		t.Exec(addUp, names)
	}
	return false, err
}

// sharedQuery reads shared quotas. A WHERE clause must follow.
// An account without a shared quota has no part (NULL). Without calm_terms, the account's next
// change is checked against all limits again.
const sharedQuery = `SELECT q.name, q.storage_limit, q.messages_limit, q.mailboxes_limit,
		q.each_storage, q.each_messages, q.each_mailboxes,
		u.storage, u.messages, u.mailboxes, u.accounts
	FROM shared_quotas q, ` + sums

// scanShared returns a function that appends the rows of sharedQuery to a list.
func scanShared(list *[]mailbox.SharedQuota) func(records.Row) error {
	return func(r records.Row) error {
		var q mailbox.SharedQuota
		var each [3]*int64
		err := r.Scan(
			&q.Name, &q.Limits.Storage, &q.Limits.Messages, &q.Limits.Mailboxes,
			&each[0], &each[1], &each[2],
			&q.Usage.Storage, &q.Usage.Messages, &q.Usage.Mailboxes, &q.Accounts)
		q.Each = limitsOf(each)
		*list = append(*list, q)
		return err
	}
}

// limitsOf returns the limits in three columns, or nil if the columns are NULL.
func limitsOf(c [3]*int64) *mailbox.QuotaLimits {
	if c[0] == nil || c[1] == nil || c[2] == nil {
		return nil
	}
	return &mailbox.QuotaLimits{Storage: *c[0], Messages: *c[1], Mailboxes: *c[2]}
}

// SharedQuotaList implements mailstore.Quotas.
func (s *Store) SharedQuotaList(ctx context.Context) (list []mailbox.SharedQuota, err error) {
	// These users have the quota although it is not that of their domain.
	const addedUsers = `SELECT q.name, n.name
		FROM shared_quotas q JOIN accounts a ON a.quotas @> ARRAY[q.name] JOIN users n ON n.account = a.account
		WHERE right(n.name, length(q.name)) <> q.name
		ORDER BY n.name`
	scanAdded := func(r records.Row) error {
		var name, user string
		err := r.Scan(&name, &user)
		for i := range list {
			if list[i].Name == name {
				list[i].Added = append(list[i].Added, user)
			}
		}
		return err
	}
	err = s.readAll(ctx, "list shared quotas", []stmt{
		{SQL: sharedQuery + `ORDER BY q.name`, Scan: scanShared(&list)},
		{SQL: addedUsers, Scan: scanAdded},
	})
	return list, err
}

// AllQuotas implements mailstore.Quotas.
func (s *Store) AllQuotas(
	ctx context.Context, account mailbox.AccountID,
) (own mailbox.Quota, shared []mailbox.SharedQuota, err error) {
	const query = sharedQuery + `WHERE q.name = ANY(SELECT unnest(quotas) FROM accounts WHERE id = $1) ORDER BY q.name`
	own, err = s.quotaAnd(ctx, account, stmt{SQL: query, Args: []any{account[:]}, Scan: scanShared(&shared)})
	if err == nil && own.Limits.Mailboxes > 0 {
		err = s.rows(ctx, "read quota", mailboxCount, records.Into(&own.Usage.Mailboxes), account[:])
	}
	return own, shared, err
}

// SharedQuotasNamed returns the shared quotas with these names, sorted by name.
func (s *Store) SharedQuotasNamed(ctx context.Context, names []string) (list []mailbox.SharedQuota, err error) {
	const query = sharedQuery + `WHERE q.name = ANY($1) ORDER BY q.name`
	err = s.rows(ctx, "read quota", query, scanShared(&list), names)
	return list, err
}

// SetSharedQuota implements mailstore.Quotas. It also takes back the unused parts of shared
// limits from all accounts to which the quota applies.
func (s *Store) SetSharedQuota(ctx context.Context, name string, c mailbox.SharedQuotaChange) error {
	const op = "set quota"
	if err := mailbox.CheckSharedQuota(name); err != nil {
		return err
	}
	return s.write(ctx, &request{op: op, run: func(t *tx) error {
		t.beginQuotaChange(name)
		// Earlier versions do not add their changes to the usage of shared quotas. So they must no
		// longer use this database.
		t.Exec(`UPDATE compatibility SET since = greatest(since, $1)`, sharedSince)
		t.Exec(`INSERT INTO shared_quotas (name) VALUES ($1) ON CONFLICT DO NOTHING`, name)
		records.SetSharedLimits(t, name, c)
		// Users who were added before the trigger join_domain existed have not joined the quota of
		// their domain yet.
		t.Exec(`UPDATE accounts a SET quotas = array_append(quotas, $1)
			FROM users u
			WHERE u.account = a.account AND right(u.name, length($1)) = $1
				AND NOT coalesce(a.quotas @> ARRAY[$1], false)`, name)
		// New members are locked only here, out of order. After a deadlock, commitGroup retries.
		if err := t.changeMembers(op, joinShared, name, c.Add); err != nil {
			return err
		}
		if err := t.changeMembers(op, leaveShared, name, c.Remove); err != nil {
			return err
		}
		t.Exec(freeParts+`WHERE quotas @> ARRAY[$1]`, name)
		t.Exec(copyEach, name)
		t.Exec(correctSums)
		sharded := t.s.o.RaiseShare != nil
		if sharded {
			t.Exec(setShare, name)
		}
		return nil
	}})
}

// These statements add the account $1 to the shared quota $2, or remove it. No user leaves the quota
// of the user's own domain.
const (
	joinShared = `UPDATE accounts
		SET quotas = CASE WHEN quotas @> ARRAY[$2] THEN quotas ELSE array_append(quotas, $2) END
		WHERE id = $1 RETURNING true`
	leaveShared = `UPDATE accounts a
		SET quotas = CASE WHEN right(u.name, length($2)) = $2 THEN quotas ELSE array_remove(quotas, $2) END
		FROM users u
		WHERE a.id = $1 AND u.account = a.account RETURNING true`
)

// changeMembers runs joinShared or leaveShared for accounts, and takes back their unused parts.
func (t *tx) changeMembers(op, sql, quota string, accounts []mailbox.AccountID) error {
	noAccount := refuse(mailbox.NonExistent, op, "no such account")
	for _, id := range accounts {
		if err := t.require(noAccount, sql, id[:], quota); err != nil {
			return err
		}
		t.Exec(freeParts+`WHERE id = $1`, id[:])
	}
	return nil
}

// copyEach copies the limits for each user of a domain to the accounts of these users.
const copyEach = `UPDATE accounts a
	SET (each_storage, each_messages, each_mailboxes) = (q.each_storage, q.each_messages, q.each_mailboxes)
	FROM users u LEFT JOIN shared_quotas q ON q.name = $1
	WHERE u.account = a.account AND right(u.name, length($1)) = $1
		AND (a.each_storage, a.each_messages, a.each_mailboxes)
			IS DISTINCT FROM (q.each_storage, q.each_messages, q.each_mailboxes)`

// sharedSince is the schema that a program must know to work on a database with shared quotas.
const sharedSince = 10

// freeParts takes back the unused parts of shared limits from accounts. A WHERE clause must follow.
// An account without a shared quota has no part (NULL). Without calm_terms, the account's next
// change is checked against all limits again.
const freeParts = `UPDATE accounts SET calm_terms = NULL,
	part_storage = CASE WHEN EXISTS (SELECT FROM shared_quotas q WHERE q.name = ANY(quotas)) THEN storage END,
	part_messages = CASE WHEN EXISTS (SELECT FROM shared_quotas q WHERE q.name = ANY(quotas)) THEN messages END `

// beginQuotaChange locks all accounts to which a shared quota applies, in the order of their
// numbers. Until the commit, no other transaction can change shared quotas or add users to the
// domain. It also suspends the trigger sum_usage, so the caller must run correctSums.
func (t *tx) beginQuotaChange(name string) {
	t.Exec(lockSums)
	t.Exec(`SELECT pg_advisory_xact_lock(hashtextextended($1, 0))`, name)
	t.Exec(`SELECT set_config('starling.sums', 'later', true)`)
	t.Exec(`SELECT 1 FROM accounts a
		WHERE a.quotas @> ARRAY[$1] OR a.account IN (SELECT account FROM users WHERE right(name, length($1)) = $1)
		ORDER BY a.account FOR UPDATE OF a`, name)
}

// RemoveSharedQuota implements mailstore.Quotas.
func (s *Store) RemoveSharedQuota(ctx context.Context, name string) error {
	const op = "remove quota"
	return s.write(ctx, &request{op: op, run: func(t *tx) error {
		t.beginQuotaChange(name)
		if err := t.require(refuse(mailbox.NonExistent, op, "no such shared quota"),
			`DELETE FROM shared_quotas WHERE name = $1 RETURNING true`, name); err != nil {
			return err
		}
		t.Exec(freeParts+`WHERE quotas @> ARRAY[$1]`, name)
		t.Exec(copyEach, name)
		// The accounts of the domain's users keep the name of the quota, all others lose it.
		t.Exec(`UPDATE accounts a SET quotas = array_remove(quotas, $1) WHERE quotas @> ARRAY[$1]
			AND NOT EXISTS (SELECT FROM users u WHERE u.account = a.account AND right(u.name, length($1)) = $1)`, name)
		t.Exec(correctSums)
		return nil
	}})
}
