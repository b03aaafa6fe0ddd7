package sqlite

import (
	"context"
	"math"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// Expunge implements mailstore.Messages.
func (s *Store) Expunge(ctx context.Context, id mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error) {
	const op = "expunge"
	s.wal.pace(int(min(uidset.Count(uids), manyMessages)))
	c, err := s.writeOne(ctx, op, func(t *tx) (*mailbox.Change, error) {
		b, err := findBox(t.c, op, id)
		if err != nil || b.Counts.Deleted == 0 {
			return nil, err
		}
		list, err := messageRows(t.c, op, &b, uids, mailbox.Deleted, math.MaxInt)
		if err != nil || len(list) == 0 {
			return nil, err
		}
		c := t.s.rules(op, &b).Expunge(list)
		if err := t.discard(&b, list, c.ModSeq, mailstore.Actor(ctx)); err != nil {
			return nil, err
		}
		if err := t.charge(op, &b, semantics.Charge(-1, list)); err != nil {
			return nil, err
		}
		t.conclude(&b, c)
		return c, nil
	})
	if s.reserve.exhausted() {
		s.clearSoon() // maintenance frees the space of large bodies
	}
	return c, err
}

// remove deletes the rows of all messages in the ranges of gone.
func (t *tx) remove(box int64, gone imap.UIDSet) {
	t.editBundles(box, gone, func(e *bundleEntry) bool { return !gone.Contains(e.UID) })
	for _, r := range gone {
		t.Exec(`DELETE FROM messages WHERE box = ? AND uid BETWEEN ? AND ?`, box, uint32(r.Start), uint32(r.Stop))
	}
}

// owners returns the recorded number of messages that have a body.
func (t *tx) owners(body int64) int64 {
	owners, isShared := t.integer(`SELECT owners FROM shared WHERE body = ?`, body)
	if !isShared {
		return 1
	}
	return owners
}

// release must be called when a message with this body is removed. It deletes the body if no other
// message has it.
func (t *tx) release(body int64) {
	owners := t.owners(body)
	switch {
	case owners > 2:
		t.Exec(`UPDATE shared SET owners = owners - 1 WHERE body = ?`, body)
	case owners == 2:
		t.Exec(`DELETE FROM shared WHERE body = ?`, body)
	case t.hasOriginal(body): // damage has lost the row of the table shared
	default:
		t.Exec(`INSERT OR IGNORE INTO dead_blobs (blob) SELECT blob FROM bodies WHERE body = ? AND blob IS NOT NULL`, body)
		t.Exec(`DELETE FROM bodies WHERE body = ?`, body)
		t.Exec(`DELETE FROM packed WHERE number = (SELECT packed FROM contents WHERE body = ?)`, body)
		t.Exec(`DELETE FROM contents WHERE body = ?`, body)
	}
}

// hasOriginal reports whether the first message with a body is still in its mailbox. Finding other
// messages with the body would read them all.
func (t *tx) hasOriginal(body int64) bool {
	const query = `SELECT 1 FROM messages m JOIN mailboxes b ON b.box = m.box
		WHERE m.box = ? AND m.uid = ? AND m.body = ?`
	box, uid := bodyOrigin(body)
	return t.hasRow(query, int64(box), int64(uid), body)
}
