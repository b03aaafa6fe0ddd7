package sqlite

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// SetPrivateSeen implements mailstore.PrivateSeen.
func (s *Store) SetPrivateSeen(ctx context.Context, id mailbox.ID, private bool) error {
	const op = "change private flags"
	return s.write(ctx, op, func(t *tx) error {
		b, err := findBox(t.c, op, id)
		if err != nil || b.PrivateSeen == private {
			return err
		}
		t.Exec(`DELETE FROM seen WHERE box = ?`, b.num)
		t.Exec(`UPDATE mailboxes SET private_seen = ? WHERE box = ?`, private, b.num)
		c := t.next(&b)
		t.setModSeqs(&b, c.ModSeq) // guests see other flags now
		t.reload(&b, c)
		return nil
	})
}

// Unseen implements mailstore.PrivateSeen.
func (s *Store) Unseen(ctx context.Context, id mailbox.ID, guest mailbox.AccountID) (n uint32, err error) {
	const op = "count unseen messages"
	err = s.read(ctx, op, func(c *sqlite3.Conn) error {
		b, err := findBox(c, op, id)
		n = b.Counts.Unseen
		if err != nil || !b.PrivateSeen {
			return err
		}
		seen, err := integer(c, `SELECT count(*) FROM seen WHERE guest = ? AND box = ? AND seen`, guest[:], b.num)
		n = b.Counts.Messages - uint32(seen)
		return err
	})
	return n, err
}

// guestSeen reads the private \Seen flags of a guest for some messages, in ascending order of UID.
func guestSeen(c *sqlite3.Conn, box int64, guest mailbox.AccountID, uids imap.UIDSet) (list []semantics.PrivateSeen, err error) {
	const query = `SELECT uid, seen, modseq FROM seen
		WHERE guest = ? AND box = ? AND uid BETWEEN ? AND ?
		ORDER BY uid`
	add := func(r *sqlite3.Stmt) error {
		list = append(list, semantics.PrivateSeen{
			UID:    imap.UID(r.Int(0)),
			Seen:   r.Int(1) != 0,
			ModSeq: mailbox.ModSeq(r.Int(2)),
		})
		return nil
	}
	for _, span := range uids {
		if err := rows(c, query, add, guest[:], box, uint32(span.Start), uint32(span.Stop)); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// showGuest changes the rows of p to those that the guest of p sees.
func showGuest(c *sqlite3.Conn, box int64, p *mailstore.Page) error {
	var uids imap.UIDSet
	for i := range p.Rows {
		uidset.Add(&uids, p.Rows[i].UID)
	}
	own, err := guestSeen(c, box, p.Guest, uids)
	semantics.ShowPrivateSeen(p.Rows, own)
	return err
}

// setSeen stores private \Seen flags of a guest.
func (t *tx) setSeen(b *box, f mailbox.FlagChange, m mailbox.ModSeq) {
	if f.User == b.Account {
		return // the owner's flag is stored with the message
	}
	for _, r := range f.UIDs {
		t.Exec(`INSERT INTO seen (guest, box, uid, seen, modseq)
			SELECT ?1, box, uid, ?2, ?3 FROM messages WHERE box = ?4 AND uid BETWEEN ?5 AND ?6
			ON CONFLICT DO UPDATE SET seen = excluded.seen, modseq = excluded.modseq`,
			f.User[:], f.Flags.System&mailbox.Seen != 0, int64(m), b.num, uint32(r.Start), uint32(r.Stop))
	}
}

// forgetSeen deletes the private \Seen flags of expunged messages.
func (t *tx) forgetSeen(b *box, gone imap.UIDSet) {
	for _, r := range gone {
		t.Exec(`DELETE FROM seen WHERE box = ? AND uid BETWEEN ? AND ?`, b.num, uint32(r.Start), uint32(r.Stop))
	}
}

// seenSince adds the private \Seen flags that have changed after c.Prev to c. It returns false if
// there are too many.
func seenSince(db *sqlite3.Conn, b *box, c *mailbox.Change) (bool, error) {
	if !b.PrivateSeen {
		return true, nil
	}
	const query = `SELECT guest, uid, seen
		FROM (SELECT * FROM seen INDEXED BY seen_by_modseq WHERE box = ? AND modseq > ? LIMIT ?)
		ORDER BY guest, seen, uid`
	n := 0
	err := rows(db, query, func(r *sqlite3.Stmt) error {
		c.Flags = semantics.AddPrivateSeen(c.Flags, mailbox.AccountID(r.Bytes(0)), imap.UID(r.Int(1)), r.Int(2) != 0)
		n++
		return nil
	}, b.num, int64(c.Prev), semantics.MaxPrivateChanges+1)
	return n <= semantics.MaxPrivateChanges, err
}
