package sqlite

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// A keptBox is a row of the table kept: a group of deleted messages that can still be restored.
// They stay in the table messages, with num in the column box. A mailbox with the number n can have
// two groups:
//
//   - num = -n has the messages that were expunged from it. Each has its own time and user of
//     deletion.
//   - num = n has the messages that it held when it was deleted. Their rows stay unchanged, so the
//     time and the user are in the keptBox.
type keptBox struct {
	box
	deleted int64  // Unix seconds: when the mailbox was deleted; 0 for expunged messages
	by      string // the user who has deleted the mailbox
}

func findKept(c *sqlite3.Conn, op string, id mailbox.ID) (k keptBox, err error) {
	const query = `SELECT m.box, m.account, m.deleted, m.deleted_by, ` + hiddenColumn + `
		FROM kept m WHERE m.id = ?`
	err = needRow(c, op, "these deleted messages are gone", query, func(r *sqlite3.Stmt) {
		k.num = r.Int(0)
		k.acct = r.Int(1)
		k.deleted = r.Int(2)
		k.by = r.Text(3)
		k.hidden = hiddenUIDs(r.Bytes(4))
	}, id[:])
	return k, err
}

// KeptPage implements mailstore.DeletedMail.
func (s *Store) KeptPage(
	ctx context.Context, id mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page,
) error {
	var k keptBox
	err := s.page(ctx, pageRequest{uids: uids, fields: fields, limit: limit}, p, func(c *sqlite3.Conn, op string) (b box, err error) {
		k, err = findKept(c, op, id)
		return k.box, err
	})
	if k.deleted != 0 { // the rows of a deleted mailbox do not record the deletion
		for i := range p.Rows {
			p.Rows[i].Saved = semantics.Time(k.deleted, 0)
			p.Rows[i].DeletedBy = k.by
		}
	}
	return err
}

// KeptBody implements mailstore.DeletedMail.
func (s *Store) KeptBody(ctx context.Context, id mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	return s.body(ctx, keptBodyQuery, id, uid)
}

// RestoreKept implements mailstore.DeletedMail.
func (s *Store) RestoreKept(ctx context.Context, id, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	const op = "restore messages"
	return s.writeOne(ctx, op, func(t *tx) (out mailstore.Copied, err error) {
		dst, err := findBox(t.c, op, to)
		if err != nil {
			return out, err
		}
		k, list, err := t.keptRows(op, id, uids)
		if err != nil {
			return out, err
		}
		if k.acct != dst.acct {
			return out, refuse(mailbox.Cannot, op, "the mailboxes belong to different accounts")
		}
		semantics.Undeleted(list)
		// Kept messages take no quota, and a transfer charges nothing for a move.
		if len(list) > 0 {
			if err := t.charge(op, &dst, semantics.Charge(1, list)); err != nil {
				return out, err
			}
		}
		x := transfer{op: op, move: true, list: list}
		out, err = x.run(t, k.num, &dst)
		if err != nil {
			return out, err
		}
		if len(list) > 0 {
			t.removeKept(k.num, list) // the restored messages have taken over the bodies
		}
		return out, nil
	})
}

// DeleteKept implements mailstore.DeletedMail.
func (s *Store) DeleteKept(ctx context.Context, id mailbox.ID, uids imap.UIDSet) (int, error) {
	const op = "delete messages for good"
	deleted, err := s.writeOne(ctx, op, func(t *tx) (int, error) {
		k, list, err := t.keptRows(op, id, uids)
		if err != nil {
			return len(list), err
		}
		t.dropKept(k.num, list)
		return len(list), nil
	})
	if s.reserve.exhausted() {
		s.clearSoon() // maintenance frees the space of large bodies
	}
	return deleted, err
}

// keptRows reads kept messages and their keptBox.
func (t *tx) keptRows(op string, id mailbox.ID, uids imap.UIDSet) (k keptBox, list []semantics.Message, err error) {
	k, err = findKept(t.c, op, id)
	if err != nil {
		return k, nil, err
	}
	const anyFlags, noLimit = 0, math.MaxInt
	list, err = messageRows(t.c, op, &k.box, uids, anyFlags, noLimit)
	return k, list, err
}

// removeKept removes the rows of kept messages. The caller must release their bodies or use them
// again.
func (t *tx) removeKept(num int64, list []semantics.Message) {
	// semantics.UIDs needs ascending UIDs, but maintenance lists messages by their time of deletion.
	slices.SortFunc(list, func(a, b semantics.Message) int { return cmp.Compare(a.UID, b.UID) })
	t.remove(num, semantics.UIDs(list))
	u := semantics.Charge(1, list)
	t.Exec(`UPDATE kept SET messages = messages - ?, size = size - ? WHERE box = ?`, u.Messages, u.Storage, num)
}

// dropKept deletes kept messages for good.
func (t *tx) dropKept(num int64, list []semantics.Message) {
	t.removeKept(num, list)
	for _, m := range list {
		t.release(m.Body)
	}
}

// keeps reports whether deleted messages are kept now.
func (s *Store) keeps() bool { return s.o.DeletedRetention > 0 && !s.reserve.exhausted() }

// discard takes the messages that a user has expunged with this ModSeq out of their mailbox. It
// keeps them if they may be restored, and else deletes them for good.
func (t *tx) discard(b *box, list []semantics.Message, modseq mailbox.ModSeq, user string) error {
	gone := semantics.UIDs(list)
	var kept []semantics.Message
	dropped := list
	if t.s.keeps() {
		kept, dropped = semantics.Keep(b.SpecialUse, list)
	}
	if len(kept) > 0 {
		if err := t.keep(b, kept, modseq, user); err != nil {
			return err
		}
	}
	t.remove(b.num, gone)
	for _, m := range dropped {
		t.release(m.Body)
	}
	return nil
}

// keep copies the rows of expunged messages to the negative number of their box. The new rows get
// the current flags, because they will have no bundles.
func (t *tx) keep(b *box, list []semantics.Message, modseq mailbox.ModSeq, user string) error {
	const copyRows = `INSERT INTO messages (
			modseq, saved, flags, keywords, deleted_by,
			box, uid, created, size, received, zone, body, thread)
		SELECT ?, ?, ?, ?, nullif(?, ''),
			-box, uid, created, size, received, zone, body, thread
		FROM messages WHERE box = ? AND uid BETWEEN ? AND ?`
	var groups semantics.Flagging
	for _, m := range list {
		groups.Add(m.UID, m.Flags)
	}
	for _, g := range groups.Changes() {
		flags := g.Flags.System &^ mailbox.Deleted
		for _, r := range g.UIDs {
			t.Exec(copyRows,
				int64(modseq), t.now.Unix(), int(flags), g.Flags.Keywords, user,
				b.num, uint32(r.Start), uint32(r.Stop))
		}
	}
	return t.addKept(keptBox{num: -b.num, acct: b.acct}, semantics.Charge(1, list))
}

// discardBox keeps the messages of a mailbox that is being deleted. If there are none to keep,
// maintenance removes the remaining rows of the mailbox.
func (t *tx) discardBox(b *box, by string) error {
	// Messages that were expunged earlier can no longer take the name from the mailbox's row.
	t.Exec(`UPDATE kept SET name = ? WHERE box = ?`, b.Name, -b.num)
	if b.Counts.Messages == 0 || !t.s.keeps() {
		t.Exec(`INSERT INTO dead_boxes (box) VALUES (?)`, b.num)
		return nil
	}
	usage := mailbox.QuotaUsage{Storage: b.Counts.Size, Messages: int64(b.Counts.Messages)}
	return t.addKept(keptBox{box: *b, deleted: t.now.Unix(), by: by}, usage)
}

// addKept adds the usage of newly kept messages to the row of k, and creates this row if needed.
// Only a deleted mailbox has its name there.
func (t *tx) addKept(k keptBox, add mailbox.QuotaUsage) error {
	const upsert = `INSERT INTO kept (box, id, account, name, deleted, since, messages, size, deleted_by)
		VALUES (?1, ?2, ?3, nullif(?4, ''), ?5, ?6, ?7, ?8, nullif(?9, ''))
		ON CONFLICT (box) DO UPDATE SET messages = messages + ?7, size = size + ?8`
	id := mailbox.NewID()
	t.Exec(upsert, k.num, id[:], k.acct, k.Name, k.deleted, t.now.Unix(), add.Messages, add.Storage, k.by)
	return t.limitKept(k.acct)
}
