package sqlite

import (
	"cmp"
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// Values with a special meaning. They are stored, so they must not change.
const (
	// overLimit in the column since of the table kept makes maintenance take this row first, because its
	// account keeps too many messages.
	overLimit = 0
	// isLiveAccount is a condition for a row of the table accounts. Removed accounts have longer IDs.
	isLiveAccount = `length(id) = 16`
)

// hasExpunged reports whether the keptBox with this number has expunged messages, and not those of a
// deleted mailbox.
func hasExpunged(box int64) bool { return box < 0 }

// keptExcess returns by how many bytes the kept messages of an account exceed its limit on storage.
// Without this limit, a user could fill the disk by adding and deleting mail.
func (t *tx) keptExcess(acct int64) (excess int64, err error) {
	const query = `SELECT id, (SELECT coalesce(sum(size), 0) FROM kept WHERE account = ?1)
		FROM accounts WHERE account = ?1 AND ` + isLiveAccount
	var id mailbox.AccountID
	var size int64
	found := t.row(query, func(r *sqlite3.Stmt) {
		id = firstID[mailbox.AccountID](r)
		size = r.Int(1)
	}, acct)
	if !found { // a removed account keeps its messages
		return 0, nil
	}
	q, err := t.s.accountQuota(t.c, "limit deleted messages", id)
	limit := semantics.KeptLimit(q.Limits.Storage, q.Usage.Storage, t.s.o.QuotaPolicy())
	if err != nil || limit < 0 {
		return 0, err
	}
	return size - limit, nil
}

// limitKept makes maintenance delete the oldest kept messages of an account that has too many.
func (t *tx) limitKept(acct int64) error {
	excess, err := t.keptExcess(acct)
	if err != nil || excess <= 0 {
		return err
	}
	t.Exec(`UPDATE kept SET since = ?
		WHERE box = (SELECT box FROM kept WHERE account = ? AND messages > 0 ORDER BY since LIMIT 1)`, int64(overLimit), acct)
	return nil
}

// clearKept deletes kept messages whose retention is over. On a full disk each run also deletes
// some others, the oldest first, to make room for new mail.
func (s *Store) clearKept(ctx context.Context) error {
	const op = "delete kept messages"
	need := int64(0) // bytes to free, even if the retention is not over
	if s.reserve.exhausted() {
		need = 4 * s.reserve.size
	}
	freed := int64(0)
	for more := true; more; {
		s.wal.pace(maintenanceStep)
		var n int64
		if err := s.write(ctx, op, func(t *tx) (err error) {
			more, n, err = t.clearKept(op, need-freed)
			return err
		}); err != nil {
			return err
		}
		freed += n
	}
	return s.read(ctx, op, func(c *sqlite3.Conn) error {
		_, err := row(c, `SELECT coalesce(sum(size), 0), coalesce(sum(messages), 0) FROM kept`, func(r *sqlite3.Stmt) {
			s.kept.Store(&mailbox.QuotaUsage{Storage: r.Int(0), Messages: r.Int(1)})
		})
		return err
	})
}

// clearKept does one step for the mailbox with the oldest kept messages. It deletes messages whose
// retention is over, and further ones until need bytes are freed.
func (t *tx) clearKept(op string, need int64) (more bool, freed int64, err error) {
	const oldestBox = `SELECT box, account, deleted, since, ` + hiddenColumn + ` FROM kept m ORDER BY since LIMIT 1`
	var num, acct, deleted, since int64
	var hidden imap.UIDSet
	found := t.row(oldestBox, func(r *sqlite3.Stmt) {
		num = r.Int(0)
		acct = r.Int(1)
		deleted = r.Int(2)
		since = r.Int(3)
		hidden = hiddenUIDs(r.Bytes(4))
	})
	before := t.s.cleaner.Now(t.now).Add(-t.s.o.DeletedRetention).Unix()
	if !found || since > before && need <= 0 {
		return false, 0, nil
	}
	if len(hidden) > 0 { // these rows of a deleted mailbox are not counted as kept
		return true, 0, t.dropHidden(&box{num: num, hidden: hidden})
	}
	if since == overLimit {
		excess, err := t.keptExcess(acct)
		if err != nil {
			return false, 0, err
		}
		need = max(need, excess)
	}
	list, err := oldestKept(t.c, num, deleted, maintenanceStep+1)
	if err != nil {
		return false, 0, err
	}
	gone, freed, next := semantics.Expire(list, before, need, maintenanceStep)
	t.dropKept(num, gone)
	if next > 0 {
		t.Exec(`UPDATE kept SET since = ? WHERE box = ?`, next, num)
		return true, freed, t.limitKept(acct)
	}
	t.Exec(`DELETE FROM kept WHERE box = ?`, num)
	if !hasExpunged(num) { // the log and the keywords of the deleted mailbox remain
		t.Exec(`INSERT INTO dead_boxes (box) VALUES (?)`, num)
	}
	return true, freed, nil
}

// oldestKept reads the first messages of a keptBox, in the order of their deletion. boxDeleted is
// keptBox.deleted.
func oldestKept(c *sqlite3.Conn, box, boxDeleted int64, limit int) ([]semantics.KeptMessage, error) {
	query := `SELECT uid, size, body, saved FROM messages WHERE box = ? ORDER BY uid LIMIT ?`
	if hasExpunged(box) { // these messages have the ModSeq of their expunge
		query = `SELECT uid, size, body, saved FROM messages INDEXED BY messages_by_expunge
			WHERE box = ? AND box < 0
			ORDER BY modseq LIMIT ?`
	}
	return collect(c, query, func(r *sqlite3.Stmt) semantics.KeptMessage {
		return semantics.KeptMessage{
			UID: imap.UID(r.Int(0)), Size: r.Int(1), Body: r.Int(2),
			Deleted: cmp.Or(boxDeleted, r.Int(3)),
		}
	}, box, limit)
}
