package postgres

import (
	"context"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// messageRows reads the messages with these UIDs that have all flags of with: at most
// limit messages, in ascending order of UID. It needs the mailbox's ID but not its row, so the
// statements that lock the row can be sent in the same round trip.
func (t *tx) messageRows(
	id mailbox.ID, uids imap.UIDSet, with mailbox.SystemFlags, limit int64,
) (list []semantics.Message, err error) {
	if !t.batch { // for a batch, begin has queued this statement
		t.readMessages(map[mailbox.ID]imap.UIDSet{id: uids}, with, limit)
	}
	if !t.batch || t.sent == 0 {
		err = t.flush()
	}
	return t.found[id], err
}

// readMessages queues the statement of messageRows for several mailboxes. It fills t.found. For the
// order of the rows, see pageQuery.
func (t *tx) readMessages(wanted map[mailbox.ID]imap.UIDSet, with mailbox.SystemFlags, limit int64) {
	var ids [][]byte
	var from, to []int64
	for id, uids := range wanted {
		for _, r := range uids {
			ids = append(ids, id[:])
			from = append(from, int64(r.Start))
			to = append(to, int64(r.Stop))
		}
	}
	t.found = make(map[mailbox.ID][]semantics.Message)
	var id mailbox.ID
	var uid, modseq, size, body int64
	var flags int16
	var keywords pgtype.DriverBytes
	words := semantics.Words{}
	dest := []any{records.ID(id[:]), &uid, &modseq, &size, &body, &flags, &keywords}
	const query = `SELECT s.id, m.uid, greatest(m.modseq, b.base), m.size, m.body, m.flags, m.keywords
		FROM unnest($1::bytea[], $2::bigint[], $3::bigint[]) WITH ORDINALITY AS s(id, first, last, n),
			LATERAL (SELECT account, box, base FROM mailboxes WHERE id = s.id OFFSET 0) AS b,
			LATERAL (SELECT * FROM messages
				WHERE account = b.account AND box = b.box AND uid BETWEEN s.first AND s.last AND flags & $5 = $5
				ORDER BY uid LIMIT $4) AS m
		ORDER BY s.n LIMIT $4`
	t.read(query, func(r records.Row) error {
		err := r.Scan(dest...)
		t.found[id] = append(t.found[id], semantics.Message{
			UID:    imap.UID(uid),
			ModSeq: mailbox.ModSeq(modseq),
			Size:   size,
			Body:   body,
			Flags:  mailbox.Flags{System: mailbox.SystemFlags(flags), Keywords: words.Text(keywords)},
		})
		return err
	}, ids, from, to, limit, int16(with))
}

// UpdateFlags implements mailstore.Messages.
func (s *Store) UpdateFlags(
	ctx context.Context, id mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate,
) (mailstore.Flagged, error) {
	const op = "store flags"
	small := uidset.Count(uids) <= batchUIDs && u.Guest.IsZero()
	r := &request{op: op, boxes: []mailbox.ID{id}, reads: true, small: small, uids: uids, implicit: u.Implicit}
	return s.result(ctx, r, func(t *tx) (mailstore.Flagged, error) { return t.updateFlags(op, id, uids, u) })
}

func (t *tx) updateFlags(
	op string, id mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate,
) (out mailstore.Flagged, err error) {
	list, err := t.messageRows(id, uids, 0, maxUID)
	if err != nil {
		return out, err
	}
	b, err := t.box(op, id)
	if err != nil {
		return out, err
	}
	var seen guestSeen
	if b.PrivateSeen && !u.Guest.IsZero() {
		from, to := spans(uids)
		t.queue = append(t.queue, seen.read(id, u.Guest, from, to, maxUID))
		if err := t.flush(); err != nil {
			return out, err
		}
	}
	m := t.rules(op, b)
	m.GuestSeen = seen.flags
	out, keywords, err := m.UpdateFlags(list, u)
	if err != nil || out.Change == nil {
		return out, err
	}
	if err := t.learn(op, b, keywords, ignoreQuota); err != nil {
		return out, err
	}
	for _, f := range out.Change.Flags {
		if !f.User.IsZero() {
			t.setSeen(b, f, out.Change.ModSeq)
			continue
		}
		for _, r := range f.UIDs {
			t.execRow(setFlags,
				b.acct, b.num, int64(r.Start), int64(r.Stop),
				int16(f.Flags.System), f.Flags.Keywords, int64(out.Change.ModSeq))
		}
	}
	t.conclude(b, out.Change)
	return out, nil
}

// setFlags gives ranges of messages new flags and a new ModSeq.
const setFlags = `UPDATE messages m SET flags = u.flags, keywords = u.keywords, modseq = u.modseq
	FROM @rows AS u(account, box, first, last, flags, keywords, modseq),
		LATERAL (SELECT ctid FROM messages
			WHERE account = u.account AND box = u.box AND uid BETWEEN u.first AND u.last OFFSET 0) AS found
	WHERE m.ctid = found.ctid`
