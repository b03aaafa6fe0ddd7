package records

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// SetSharedLimits changes the limits of a shared quota that exists.
func SetSharedLimits(t Tx, name string, c mailbox.SharedQuotaChange) {
	if c.Limits != nil {
		t.Exec(`UPDATE shared_quotas
			SET storage_limit = coalesce($2, storage_limit),
				messages_limit = coalesce($3, messages_limit),
				mailboxes_limit = coalesce($4, mailboxes_limit)
			WHERE name = $1`, limitArgs(name, *c.Limits)...)
	}
	if c.Each != nil {
		t.Exec(`UPDATE shared_quotas
			SET each_storage = coalesce($2, each_storage, -1),
				each_messages = coalesce($3, each_messages, -1),
				each_mailboxes = coalesce($4, each_mailboxes, 0)
			WHERE name = $1`, limitArgs(name, *c.Each)...)
	} else if c.DefaultEach {
		t.Exec(`UPDATE shared_quotas SET each_storage = NULL, each_messages = NULL, each_mailboxes = NULL
			WHERE name = $1`, name)
	}
}

// limitArgs returns the name and the three limits, with NULL for mailbox.KeepLimit.
func limitArgs(name string, l mailbox.QuotaLimits) []any {
	normal := l.Normal()
	args := []any{name, normal.Storage, normal.Messages, normal.Mailboxes}
	for i, limit := range []int64{l.Storage, l.Messages, l.Mailboxes} {
		if limit == mailbox.KeepLimit {
			args[i+1] = nil
		}
	}
	return args
}

// SetQuota implements mailstore.Quotas.
func (s *Store) SetQuota(ctx context.Context, account mailbox.AccountID, l *mailbox.QuotaLimits) error {
	const op = "set quota"
	return s.db.Write(ctx, op, account, func(t Tx) error { return t.SetQuota(op, account, l) })
}
