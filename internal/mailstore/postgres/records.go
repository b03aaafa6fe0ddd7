package postgres

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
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
		// The column moves with its account to another database.
		Annotations:     `a.annotations`,
		SaveAnnotations: `UPDATE accounts SET annotations = $2 WHERE account = $1`,
		UserName:        userName,
	})
}

// userName returns an expression for the login name of the account whose ID is in a column. With
// several databases, the directory in the first one has the names.
func userName(id string) string {
	removing := strconv.Itoa(int(Removing))
	return `coalesce(
		(SELECT d.username FROM directory d WHERE d.account = ` + id + ` AND d.state <> ` + removing + `),
		(SELECT u.name FROM users u JOIN accounts a ON a.account = u.account
			WHERE a.id = ` + id + ` AND NOT EXISTS (SELECT FROM directory d WHERE d.account = ` + id + `)),
		'')`
}

// An access lets package records use a Store.
type access struct{ s *Store }

// Read implements records.Database.
func (a access) Read(ctx context.Context, op string, list ...records.Statement) error {
	if len(list) == 1 {
		return a.s.read(ctx, op, list)
	}
	return a.s.readAll(ctx, op, list)
}

// Write implements records.Database.
func (a access) Write(ctx context.Context, op string, account mailbox.AccountID, run func(records.Tx) error) error {
	return a.s.write(ctx, &request{op: op, account: account, run: func(t *tx) error { return run(t) }})
}

// Now implements records.Tx.
func (t *tx) Now() time.Time { return t.now }

// Account implements records.Tx.
func (t *tx) Account(op string, id mailbox.AccountID) (records.Account, error) {
	a, err := t.account(op, id)
	if err != nil {
		return records.Account{}, err
	}
	return records.Account{Number: a.num, ID: id}, nil
}

// ChangeDomain implements records.Tx.
func (t *tx) ChangeDomain(account mailbox.AccountID, was, now string) {
	t.Exec(`SELECT pg_advisory_xact_lock_shared(hashtextextended($1, 0))`, now) // SetSharedQuota waits
	t.Exec(`UPDATE accounts
		SET quotas = array_remove(array_remove(quotas, $2), $3) || CASE WHEN $3 <> '' THEN ARRAY[$3] END,
			(each_storage, each_messages, each_mailboxes) =
				(SELECT each_storage, each_messages, each_mailboxes FROM shared_quotas WHERE name = $3)
		WHERE id = $1`, account[:], was, now)
	t.Exec(freeParts+`WHERE id = $1`, account[:])
	t.acct = nil
}

// LeaveQuotas implements records.Tx. The account's part of shared quotas must be gone before its ID
// changes. Otherwise the trigger part_arrives would count this part as new on this shard. Clearing
// calm_terms invalidates the recorded room below the limits (see staysCalm), so other nodes must lock the
// account before they add messages.
func (t *tx) LeaveQuotas(a records.Account, domain string) ([]string, error) {
	t.Exec(`UPDATE accounts
		SET quotas = NULL, part_storage = NULL, part_messages = NULL,
			each_storage = NULL, each_messages = NULL, each_mailboxes = NULL, calm_terms = NULL
		WHERE account = $1`, a.Number)
	return slices.DeleteFunc(slices.Clone(t.acct.quotas), func(q string) bool { return q == domain }), nil
}

// JoinQuotas implements records.Tx.
func (t *tx) JoinQuotas(a records.Account, names []string) {
	t.Exec(lockSums) // SetSharedQuota and RemoveSharedQuota wait
	t.Exec(`UPDATE accounts SET quotas = ARRAY(SELECT name FROM shared_quotas WHERE name = ANY($2))
		WHERE account = $1`, a.Number, names)
	t.Exec(freeParts+`WHERE account = $1`, a.Number)
}

// RecordLogins implements mailstore.Users. It leaves out users whose row is locked, so that
// it never waits: a change of the user or another node's logins are being written.
func (s *Store) RecordLogins(ctx context.Context, logins map[string]mailbox.LastLogin) error {
	names, texts := make([]string, 0, len(logins)), make([]string, 0, len(logins))
	for name, l := range logins {
		names = append(names, name)
		texts = append(texts, semantics.FormatLastLogin(l))
	}
	const update = `WITH free AS (SELECT u.name FROM users u WHERE u.name = ANY($1) FOR UPDATE SKIP LOCKED)
		UPDATE users u SET last_login = l.login
		FROM free f JOIN unnest($1::text[], $2::text[]) AS l(name, login) ON l.name = f.name
		WHERE u.name = f.name AND (u.last_login IS NULL OR u.last_login < l.login)`
	return s.exec(ctx, "record logins", update, names, texts)
}
