package postgres

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// If a mail store has several databases, each of them gets a share of the limits of shared quotas,
// and divides it among its accounts (docs/internals/design/postgresql.md#shared-quotas). Package
// sharded distributes the shares.

// A QuotaShare is the state of a shared quota in one of several databases.
type QuotaShare struct {
	Limits mailbox.QuotaLimits // of all databases together
	Share  mailbox.QuotaUsage  // the usage that this database may reach; it covers the parts of its accounts
	Usage  mailbox.QuotaUsage
	Warned mailbox.QuotaUsage // thresholds of which users were warned; only the first database keeps them
}

// A NeedsShare is the cause of a refusal: this database needs a larger share of a quota.
type NeedsShare struct {
	Name    string
	Account mailbox.AccountID  // whose change needs it
	Want    mailbox.QuotaUsage // usage of the database after the change
}

func (*NeedsShare) Error() string { return "the database needs a larger share of a quota" }

// needsShare returns a refusal with the cause n, or err if there is only one database.
func (s *Store) needsShare(op string, err error, n *NeedsShare) error {
	if s.o.RaiseShare == nil {
		return err
	}
	return &mailbox.Error{Kind: mailbox.OverQuota, Op: op, Err: n}
}

// QuotaTurn returns a number for a process that is about to distribute shares. A process that
// begins later gets a higher number.
func (s *Store) QuotaTurn(ctx context.Context) (int64, error) {
	return s.result(ctx, &request{op: "share quota"}, func(t *tx) (turn int64, err error) {
		err = t.Rows(`SELECT nextval('quota_turns')`, records.Into(&turn))
		return turn, err
	})
}

// TakeShare records turn, a number from QuotaTurn, and returns the state of the quota. If reclaim
// is set, it first lowers this database's share to the usage. The error is of kind InUse if a
// process with a higher number has begun to distribute the quota.
func (s *Store) TakeShare(ctx context.Context, name string, turn int64, reclaim bool) (QuotaShare, error) {
	const op = "share quota"
	return s.result(ctx, &request{op: op}, func(t *tx) (q QuotaShare, err error) {
		if reclaim {
			const withUnusedParts = `quotas @> ARRAY[$1] AND (part_storage > storage OR part_messages > messages)`
			t.Exec(`SELECT 1 FROM accounts WHERE `+withUnusedParts+` ORDER BY account FOR UPDATE`, name)
			t.Exec(`UPDATE accounts SET part_storage = storage, part_messages = messages, calm_terms = NULL
				WHERE `+withUnusedParts, name)
		}
		const takeTurn = `UPDATE shared_quotas SET turn = $2 WHERE name = $1 AND turn <= $2 RETURNING true`
		overtaken := refuse(mailbox.InUse, op, "another process is distributing the shared quota, or has removed it")
		if err := t.require(overtaken, takeTurn, name, turn); err != nil {
			return q, err
		}
		// An account that is arriving from another shard already counts. See the SQL function
		// starling_move_part.
		if reclaim {
			t.Exec(setShare, name)
		}
		const query = `SELECT storage_limit, messages_limit, mailboxes_limit,
				greatest(share_storage, u.part_storage),
				greatest(share_messages, u.part_messages),
				greatest(share_mailboxes, u.mailboxes),
				u.storage, u.messages, u.mailboxes,
				warned_storage, warned_messages
			FROM shared_quotas q, ` + sums + `
			WHERE name = $1`
		scan := records.Into(
			&q.Limits.Storage, &q.Limits.Messages, &q.Limits.Mailboxes,
			&q.Share.Storage, &q.Share.Messages, &q.Share.Mailboxes,
			&q.Usage.Storage, &q.Usage.Messages, &q.Usage.Mailboxes,
			&q.Warned.Storage, &q.Warned.Messages)
		err = t.Rows(query, scan, name)
		return q, err
	})
}

// ShareQuotas gives this database a share of each shared quota that was created while the database
// was the only one.
func (s *Store) ShareQuotas(ctx context.Context) error {
	return s.writeOnce(ctx, &request{op: "share quota", run: func(t *tx) error {
		const withoutShare = `SELECT name FROM shared_quotas WHERE share_storage IS NULL ORDER BY name FOR UPDATE`
		var names []string
		if err := t.Rows(withoutShare, records.Column(&names)); err != nil {
			return err
		}
		for _, name := range names {
			t.Exec(setShare, name)
		}
		return nil
	}})
}

// setShare sets this database's share of a quota to the sum of the parts of its accounts, including
// accounts that are arriving from another shard.
const setShare = `UPDATE shared_quotas
	SET share_storage = u.part_storage, share_messages = u.part_messages, share_mailboxes = u.mailboxes
	FROM (SELECT $1::text AS name) AS q, ` + sums + `WHERE shared_quotas.name = $1`

// GiveShare raises this database's share of a quota, and emits the warnings. The error is of kind
// InUse if a process with a higher number than turn has begun to distribute the quota, or if its
// limits have changed.
func (s *Store) GiveShare(
	ctx context.Context, n *NeedsShare, turn int64,
	limits mailbox.QuotaLimits, share mailbox.QuotaUsage, warnings []*mailbox.QuotaWarning,
) error {
	const op = "share quota"
	const raise = `UPDATE shared_quotas
		SET share_storage = greatest(share_storage, $3),
			share_messages = greatest(share_messages, $4),
			share_mailboxes = greatest(share_mailboxes, $5)
		WHERE name = $1 AND turn = $2 AND storage_limit = $6 AND messages_limit = $7 AND mailboxes_limit = $8
		RETURNING true`
	return s.writeOnce(ctx, &request{op: op, run: func(t *tx) error {
		overtaken := refuse(mailbox.InUse, op, "another process is distributing the shared quota, or has changed it")
		err := t.require(overtaken, raise, n.Name, turn,
			share.Storage, share.Messages, share.Mailboxes,
			limits.Storage, limits.Messages, limits.Mailboxes)
		if err != nil {
			return err
		}
		for _, w := range warnings {
			t.Emit(mailbox.Event{Kind: mailbox.EventQuotaWarning, Account: n.Account, Warning: w})
		}
		return nil
	}})
}

// SetWarned records the thresholds that users have been warned of. These are kept only in the first
// database.
func (s *Store) SetWarned(ctx context.Context, name string, warned mailbox.QuotaUsage) error {
	const update = `UPDATE shared_quotas SET warned_storage = $2, warned_messages = $3 WHERE name = $1`
	return s.exec(ctx, "share quota", update, name, warned.Storage, warned.Messages)
}
