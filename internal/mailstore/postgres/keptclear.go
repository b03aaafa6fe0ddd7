package postgres

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

func (t *tx) keptLimit(a *account) int64 {
	return semantics.KeptLimit(t.s.limits(a).Storage, a.used.Storage, t.s.o.QuotaPolicy())
}

// limitKept makes maintenance delete the oldest kept messages of an account if they exceed its limit
// on storage. Without this limit, a user could fill the disk by adding and deleting mail.
func (t *tx) limitKept(a *account) {
	limit := t.keptLimit(a)
	if limit < 0 {
		return
	}
	t.Exec(`UPDATE kept SET since = 0
		WHERE account = $1
			AND box = (SELECT box FROM kept WHERE account = $1 AND messages > 0 ORDER BY since LIMIT 1)
			AND (SELECT sum(size) FROM kept WHERE account = $1) > $2`, a.num, limit)
}

// clearKept deletes some kept messages for good, from the mailbox with the oldest ones: messages
// whose retention is over, and others as long as the account has more than its limit allows.
func (t *tx) clearKept() (more bool, err error) {
	const (
		oldestBox = `SELECT account, box, deleted, since FROM kept ORDER BY since LIMIT 1`
		overLimit = `SELECT coalesce(sum(size), 0)::bigint - $2 FROM kept WHERE account = $1`
		// Messages have the ModSeq of their expunge, so the oldest ones come first.
		oldestMessages = `SELECT uid, size, body, coalesce(nullif($4::bigint, 0), saved) FROM messages
			WHERE account = $1 AND -box = $2
			ORDER BY modseq LIMIT $3`
	)
	var acct, num, deleted, since int64
	if err := t.Rows(oldestBox, records.Into(&acct, &num, &deleted, &since)); err != nil {
		return false, err
	}
	before := t.s.cleaner.Now(t.now).Add(-t.s.o.DeletedRetention).Unix()
	if num == 0 || since > before {
		return false, nil
	}
	var a account // it stays empty if an earlier version has removed the account
	if err := t.Rows(accountQuery+`WHERE account = $1 FOR UPDATE`, a.scan, acct); err != nil {
		return false, err
	}
	excess := int64(0) // bytes
	limit := t.keptLimit(&a)
	if since == 0 && a.found && limit >= 0 { // see limitKept
		if err := t.Rows(overLimit, records.Into(&excess), acct, limit); err != nil {
			return false, err
		}
	}
	var list []semantics.KeptMessage
	columns := func(m *semantics.KeptMessage) []any { return []any{&m.UID, &m.Size, &m.Body, &m.Deleted} }
	err = t.Rows(oldestMessages, records.Collect(&list, columns), acct, -num, maintenanceStep+1, deleted)
	if err != nil {
		return false, err
	}
	gone, _, next := semantics.Expire(list, before, excess, maintenanceStep)
	t.dropKept(acct, num, gone)
	if next > 0 {
		t.Exec(`UPDATE kept SET since = $3 WHERE account = $1 AND box = $2`, acct, num, next)
		if a.found {
			t.limitKept(&a)
		}
		return true, nil
	}
	t.Exec(`DELETE FROM kept WHERE account = $1 AND box = $2`, acct, num)
	if num > 0 { // the log of the deleted mailbox remains
		t.Exec(`INSERT INTO dead_boxes (account, box) VALUES ($1, $2)`, acct, num)
	}
	return true, nil
}

// countKept counts the kept messages of all accounts for Stats.
func (s *Store) countKept(ctx context.Context) error {
	var u mailbox.QuotaUsage
	if err := s.rows(ctx, "count deleted messages", keptUsage, records.Into(&u.Storage, &u.Messages)); err != nil {
		return err
	}
	s.kept.Store(&u)
	return nil
}
