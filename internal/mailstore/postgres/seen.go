package postgres

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// SetPrivateSeen implements mailstore.PrivateSeen.
func (s *Store) SetPrivateSeen(ctx context.Context, id mailbox.ID, private bool) error {
	const op = "change private flags"
	return s.write(ctx, &request{op: op, boxes: []mailbox.ID{id}, reads: true, run: func(t *tx) error {
		b, err := t.box(op, id)
		if err != nil || b.PrivateSeen == private {
			return err
		}
		c := t.next(b)
		c.Truncated = true // the trackers load the mailbox again
		t.Exec(`DELETE FROM seen WHERE box = $1`, b.num)
		// Guests see other flags now. The column base makes all messages count as changed.
		t.Exec(`UPDATE mailboxes SET private_seen = $3, floor = $4, base = $4
			WHERE account = $1 AND box = $2`, b.acct, b.num, private, int64(c.ModSeq))
		b.PrivateSeen, b.floor = private, c.ModSeq
		t.conclude(b, c)
		return nil
	}})
}

// messageExists is the condition that the row s of the table seen belongs to a message of the
// mailbox b.
const messageExists = `EXISTS (SELECT FROM messages m WHERE m.account = b.account AND m.box = b.box AND m.uid = s.uid)`

// Unseen implements mailstore.PrivateSeen. During an upgrade, nodes of an earlier version leave the
// private flags of expunged messages in the table, and Unseen ignores these flags.
func (s *Store) Unseen(ctx context.Context, id mailbox.ID, guest mailbox.AccountID) (n uint32, err error) {
	const op = "count unseen messages"
	var unseen int64
	there := false
	const query = `SELECT true,
			CASE WHEN b.private_seen
				THEN b.messages - (SELECT count(*) FROM seen s
					WHERE s.guest = $2 AND s.box = b.box AND s.seen AND ` + messageExists + `)
				ELSE b.unseen
			END::bigint
		FROM mailboxes b WHERE b.id = $1`
	err = s.rows(ctx, op, query, records.Into(&there, &unseen), id[:], guest[:])
	if err == nil && !there {
		err = refuse(mailbox.NonExistent, op, "no such mailbox")
	}
	return uint32(unseen), err
}

// A guestSeen has the private \Seen flags that a guest has set or removed in a mailbox.
type guestSeen struct {
	private bool // \Seen is private in this mailbox
	flags   []semantics.PrivateSeen
}

// read returns the statement that reads the flags for at most limit messages in ranges of UIDs, in
// ascending order of UID. It skips expunged messages, whose flags may still be there (see Unseen).
func (g *guestSeen) read(id mailbox.ID, guest mailbox.AccountID, from, to []int64, limit int64) stmt {
	const query = `SELECT b.private_seen, s.uid, s.seen, s.modseq
		FROM mailboxes b LEFT JOIN LATERAL (
			SELECT u.* FROM unnest($3::bigint[], $4::bigint[]) AS r(first, last), LATERAL (
				SELECT s.uid, s.seen, s.modseq FROM seen s
				WHERE b.private_seen AND s.guest = $2 AND s.box = b.box AND s.uid BETWEEN r.first AND r.last
					AND ` + messageExists + `
				ORDER BY s.uid LIMIT $5) AS u
			ORDER BY u.uid LIMIT $5) AS s ON true
		WHERE b.id = $1 ORDER BY s.uid`
	return stmt{SQL: query, Args: []any{id[:], guest[:], from, to, limit}, Scan: g.scan}
}

func (g *guestSeen) scan(r records.Row) error {
	var uid, modseq *int64 // nil if there are no flags
	var seen *bool
	err := r.Scan(&g.private, &uid, &seen, &modseq)
	if err != nil || uid == nil {
		return err
	}
	g.flags = append(g.flags, semantics.PrivateSeen{UID: imap.UID(*uid), Seen: *seen, ModSeq: mailbox.ModSeq(*modseq)})
	return nil
}

// setSeen stores private \Seen flags of a guest.
func (t *tx) setSeen(b *box, f mailbox.FlagChange, m mailbox.ModSeq) {
	if f.User == b.Account {
		return // this flag is in the table messages
	}
	t.Exec(`INSERT INTO seen (guest, box, uid, seen, modseq)
		SELECT $1, $2, uid, $4, $5 FROM unnest($3::bigint[]) AS uid
		ON CONFLICT (guest, box, uid) DO UPDATE SET seen = excluded.seen, modseq = excluded.modseq`,
		f.User[:], b.num, numbers(f.UIDs), f.Flags.System&mailbox.Seen != 0, int64(m))
}

// seenSince adds the private \Seen flags that have changed after c.Prev to c. It returns false if
// there are too many. The flags may be newer than c, which does no harm.
func (s *Store) seenSince(ctx context.Context, op string, b *box, c *mailbox.Change) (bool, error) {
	const query = `SELECT guest, uid, seen
		FROM (SELECT * FROM seen WHERE box = $1 AND modseq > $2 LIMIT $3) AS s
		ORDER BY guest, seen, uid`
	n := 0
	scan := func(r records.Row) error {
		var guest mailbox.AccountID
		var uid int64
		var seen bool
		err := r.Scan(records.ID(guest[:]), &uid, &seen)
		c.Flags = semantics.AddPrivateSeen(c.Flags, guest, imap.UID(uid), seen)
		n++
		return err
	}
	err := s.rows(ctx, op, query, scan, b.num, int64(c.Prev), int64(semantics.MaxPrivateChanges+1))
	return n <= semantics.MaxPrivateChanges, err
}
