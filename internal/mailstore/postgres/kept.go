package postgres

import (
	"context"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// keptUsage adds up kept messages. A WHERE clause may follow.
const keptUsage = `SELECT coalesce(sum(size), 0)::bigint, coalesce(sum(messages), 0)::bigint FROM kept`

// KeptPage implements mailstore.DeletedMail.
func (s *Store) KeptPage(
	ctx context.Context, id mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page,
) error {
	query := func(fields mailstore.Fields, only mailstore.Filter) string { return ofKept(pageQuery(fields, only)) }
	err := s.page(ctx, query, id, uids, fields, limit, p)
	if deleted := int64(p.ModSeq); deleted > 1 && fields&mailstore.FieldSaved != 0 {
		for i := range p.Rows {
			p.Rows[i].Saved = semantics.Time(deleted, 0)
		}
	}
	return err
}

// ofKept changes a query for messages of a mailbox into one for kept messages. In place of the
// mailbox's ModSeq, the new query returns the time at which the mailbox was deleted, or 1.
func ofKept(query string) string {
	const keptAsMailboxes = ` (SELECT id, account, box, 0::bigint AS base, greatest(deleted, 1) AS modseq, deleted_by
		FROM kept) b`
	return strings.NewReplacer(
		` mailboxes b`, keptAsMailboxes,
		`m.deleted_by`, `coalesce(b.deleted_by, m.deleted_by)`,
	).Replace(query)
}

// KeptBody implements mailstore.DeletedMail.
func (s *Store) KeptBody(ctx context.Context, id mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	return s.body(ctx, ofKept(bodyQuery), id, uid)
}

// RestoreKept implements mailstore.DeletedMail.
func (s *Store) RestoreKept(ctx context.Context, id, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	const op = "restore messages"
	r := &request{op: op, boxes: []mailbox.ID{to}, charges: true, reads: true}
	return s.result(ctx, r, func(t *tx) (out mailstore.Copied, err error) {
		dst, err := t.box(op, to)
		if err != nil {
			return out, err
		}
		acct, num, list, err := t.keptRows(op, id, uids)
		if err != nil {
			return out, err
		}
		if acct != dst.acct {
			return out, refuse(mailbox.Cannot, op, "the mailboxes belong to different accounts")
		}
		semantics.Undeleted(list)
		out, err = t.copyRows(op, num, dst, list, asRestore)
		if out.Change != nil {
			t.removeKept(acct, num, list)
		}
		return out, err
	})
}

// DeleteKept implements mailstore.DeletedMail.
func (s *Store) DeleteKept(ctx context.Context, id mailbox.ID, uids imap.UIDSet) (int, error) {
	const op = "delete messages for good"
	return s.result(ctx, &request{op: op}, func(t *tx) (int, error) {
		t.Exec(`SELECT 1 FROM accounts WHERE account = (SELECT account FROM kept WHERE id = $1) FOR UPDATE`, id[:])
		acct, num, list, err := t.keptRows(op, id, uids)
		if err == nil {
			t.dropKept(acct, num, list)
		}
		return len(list), err
	})
}

// keptRows reads kept messages, and the account and the number in the column messages.box that they
// have. The account is locked.
func (t *tx) keptRows(op string, id mailbox.ID, uids imap.UIDSet) (acct, num int64, list []semantics.Message, err error) {
	if err := t.Rows(`SELECT account, box FROM kept WHERE id = $1`, records.Into(&acct, &num), id[:]); err != nil {
		return 0, 0, nil, err
	}
	if num == 0 {
		return 0, 0, nil, refuse(mailbox.NonExistent, op, "these deleted messages are gone")
	}
	from, to := spans(uids)
	const query = `SELECT m.uid, m.size, m.body, m.flags, m.keywords
		FROM unnest($3::bigint[], $4::bigint[]) AS s(first, last),
			LATERAL (SELECT * FROM messages WHERE account = $1 AND box = $2 AND uid BETWEEN s.first AND s.last) AS m
		ORDER BY m.uid`
	columns := func(m *semantics.Message) []any {
		return []any{&m.UID, &m.Size, &m.Body, &m.Flags.System, &m.Flags.Keywords}
	}
	err = t.Rows(query, records.Collect(&list, columns), acct, num, from, to)
	return acct, num, list, err
}

// removeKept removes the rows of kept messages. The caller must release their bodies or use them
// again.
func (t *tx) removeKept(acct, num int64, list []semantics.Message) {
	t.remove(acct, num, list)
	u := semantics.Charge(1, list)
	t.Exec(`UPDATE kept SET messages = messages - $3, size = size - $4
		WHERE account = $1 AND box = $2`, acct, num, u.Messages, u.Storage)
}

// dropKept deletes kept messages for good. The account is locked.
func (t *tx) dropKept(acct, num int64, list []semantics.Message) {
	t.removeKept(acct, num, list)
	t.release(acct, bodiesOf(list))
}

// discard takes expunged messages out of their mailbox.
func (t *tx) discard(b *box, list []semantics.Message, expungedAt mailbox.ModSeq, actor string) {
	var kept []semantics.Message
	if t.s.o.DeletedRetention > 0 {
		kept, list = semantics.Keep(b.SpecialUse, list)
	}
	if len(kept) > 0 {
		t.Exec(`UPDATE messages
			SET box = -box, modseq = $4, saved = $5, flags = flags & ~$6::smallint, deleted_by = nullif($7, '')
			WHERE `+theseMessages,
			b.acct, b.num, uidsOf(kept), int64(expungedAt), t.now.Unix(), int16(mailbox.Deleted), actor)
		t.addKept(b, keptRow{num: -b.num, usage: semantics.Charge(1, kept)})
	}
	if len(list) > 0 {
		t.remove(b.acct, b.num, list)
		t.release(b.acct, bodiesOf(list))
	}
}

// discardBox keeps the messages of a mailbox that is being deleted. If there are none to keep,
// maintenance removes the remaining rows of the mailbox.
func (t *tx) discardBox(b *box, actor string) {
	t.Exec(`UPDATE kept SET name = $3 WHERE account = $1 AND box = $2`, b.acct, -b.num, b.Name)
	if b.Counts.Messages == 0 || t.s.o.DeletedRetention <= 0 {
		t.Exec(`INSERT INTO dead_boxes (account, box) VALUES ($1, $2)`, b.acct, b.num)
		return
	}
	t.addKept(b, keptRow{
		num:       b.num,
		usage:     mailbox.QuotaUsage{Storage: b.Counts.Size, Messages: int64(b.Counts.Messages)},
		name:      &b.Name,
		deletedAt: t.now.Unix(),
		deletedBy: actor,
	})
}

// A keptRow describes kept messages of one mailbox.
type keptRow struct {
	num   int64 // their number in the column messages.box
	usage mailbox.QuotaUsage

	// These fields are set if the mailbox itself was deleted.
	name      *string
	deletedAt int64 // Unix time
	deletedBy string
}

// addKept records that messages of b are kept. The account is locked.
func (t *tx) addKept(b *box, k keptRow) {
	id := mailbox.NewID()
	t.Exec(`INSERT INTO kept (account, box, id, name, deleted, since, messages, size, deleted_by)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, nullif($9, ''))
		ON CONFLICT (account, box) DO UPDATE
		SET messages = kept.messages + excluded.messages, size = kept.size + excluded.size`,
		b.acct, k.num, id[:], k.name, k.deletedAt, t.now.Unix(), k.usage.Messages, k.usage.Storage, k.deletedBy)
	t.limitKept(t.acct)
}
