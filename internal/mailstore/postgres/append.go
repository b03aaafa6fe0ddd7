package postgres

import (
	"context"
	"errors"
	"io"
	"syscall"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// maxUID is the highest UID (RFC 9051 §2.3.1.1).
const maxUID = 1<<32 - 1

// bodyNumber returns the number of a body. It is made of the first message that had the body: the
// number of its mailbox, and its UID.
func bodyNumber(box, uid int64) int64 { return box<<32 | uid }

// splitBodyNumber is the inverse of bodyNumber.
func splitBodyNumber(body int64) (box, uid int64) { return body >> 32, body & maxUID }

// Receive implements mailstore.Messages.
func (s *Store) Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error) {
	d, err := s.receiver.Receive(ctx, r, limit)
	if err != nil {
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			s.noteFull(&s.full.blobs, err)
		}
		return nil, err
	}
	if !d.Blob.IsZero() {
		s.noteSpace(&s.full.blobs)
	}
	return d, nil
}

// Append implements mailstore.Messages. If the same draft is appended several times in one call,
// its messages share one body.
func (s *Store) Append(ctx context.Context, id mailbox.ID, messages []mailstore.Incoming) (mailstore.Appended, error) {
	const op = "append"
	list, err := s.receiver.Begin(op, messages)
	if err != nil {
		return mailstore.Appended{}, err
	}
	r := &request{op: op, boxes: []mailbox.ID{id}, charges: true, reads: len(list) == 0, small: len(list) == 1}
	a, err := s.result(ctx, r, func(t *tx) (a mailstore.Appended, err error) {
		b, err := t.box(op, id)
		if err != nil {
			return a, err
		}
		a.UIDValidity = b.UIDValidity
		a.Change = t.rules(op, b).Unchanged()
		if len(list) > 0 {
			a.Change, err = t.append(op, b, list)
		}
		return a, err
	})
	mayBeStored := err == nil || mailbox.KindOf(err) == mailbox.Unknown
	incoming.End(list, mayBeStored)
	return a, err
}

// append adds messages to b in one Change. Below the limit of keywords it reads no rows, so it
// also works in a transaction that relies on a remembered row (a guess, see tx).
func (t *tx) append(op string, b *box, list []incoming.Message) (*mailbox.Change, error) {
	if err := t.checkLogin(op, b, list[0].IfOwner); err != nil {
		return nil, err
	}
	if err := t.chargeMail(op, b, incoming.Usage(list), incoming.Delivery(list)); err != nil {
		return nil, err
	}
	a, err := t.rules(op, b).Append(incoming.Rows(list))
	if err != nil {
		return nil, err
	}
	if err := t.learn(op, b, a.Keywords, enforceQuota); err != nil {
		return nil, err
	}
	bodies := make(map[*incoming.Draft]int64) // the number of each draft's body
	owners := make(map[int64]int64)           // how many messages have each body
	for i, added := range a.Messages {
		d := list[i].Draft
		if bodies[d] == 0 {
			bodies[d] = bodyNumber(b.num, int64(added.UID))
			t.insertBody(b, bodies[d], d)
		}
		added.Body, added.ModSeq = bodies[d], a.Change.ModSeq
		owners[added.Body]++
		t.insertMessage(b, added, list[i])
	}
	for body, n := range owners {
		if n > 1 {
			t.execRow(`INSERT INTO shared (account, body, owners) SELECT * FROM @rows AS u`, b.acct, body, n)
		}
	}
	t.conclude(b, a.Change)
	return a.Change, nil
}

// checkLogin checks mailstore.Incoming.IfOwner, which may be nil.
func (t *tx) checkLogin(op string, b *box, owner *mailstore.OwnerLogin) error {
	if owner == nil {
		return nil
	}
	if !t.guess {
		const query = `SELECT true FROM users WHERE account = $1 AND name = $2 AND password = $3 AND NOT disabled`
		return t.require(incoming.OwnerChanged(op), query, b.acct, owner.Name, owner.Password)
	}
	const must = `SELECT starling_must(count(*) = cardinality(@keys))
		FROM @rows AS o(account, name, password) JOIN users u USING (account, name, password)
		WHERE u.account = ANY(@keys) AND NOT u.disabled`
	t.execRow(must, b.acct, owner.Name, owner.Password)
	return nil
}

func (t *tx) insertMessage(b *box, added semantics.Message, m incoming.Message) {
	d, received := m.Draft, m.Received
	if received.IsZero() {
		received = t.now
	}
	_, zone := received.Zone()
	var header message.SortData
	_ = message.DecodeSortData(d.Structure, &header) // the receiver has just encoded it
	keys := threadKeys(d)
	const insert = `INSERT INTO messages
			(account, box, uid, modseq, created, saved, size, received, zone, flags, keywords, body, sent, thread)
		SELECT account, box, uid, modseq, modseq, saved, size, received, zone, flags, keywords, body, sent,
			starling_thread(account, keys, thread)
		FROM @rows
			AS u(account, box, uid, modseq, saved, size, received, zone, flags, keywords, body, sent, keys, thread)`
	t.execRow(insert,
		b.acct, b.num, int64(added.UID), int64(added.ModSeq),
		m.SaveDate(t.now).Unix(), d.Bytes, received.Unix(), int32(zone),
		int16(added.Flags.System), added.Flags.Keywords,
		added.Body, header.Date.Unix(), keys, d.Thread[:])
}

// threadKeys returns the keys by which a message finds its thread, joined. It belongs to the thread
// of the messages that it answers. So their IDs come first, and its own ID comes last.
func threadKeys(d *incoming.Draft) []byte {
	own := 0 // number of keys at the beginning that are the message's own ID
	if d.HasID {
		own = min(1, len(d.Keys))
	}
	keys := make([]byte, 0, 16*len(d.Keys))
	for _, key := range d.Keys[own:] {
		keys = append(keys, key[:]...)
	}
	for _, key := range d.Keys[:own] {
		keys = append(keys, key[:]...)
	}
	return keys
}

func (t *tx) insertBody(b *box, body int64, d *incoming.Draft) {
	var blob []byte
	if !d.Blob.IsZero() {
		blob = d.Blob[:]
		// The blob may be marked for deletion, because the last message that used it is gone. It
		// can still be used unless its deletion has begun.
		const revive = `WITH again AS (DELETE FROM dead_blobs WHERE blob = $1 RETURNING state)
			SELECT starling_must(NOT EXISTS (SELECT FROM again WHERE state > 0))`
		t.Exec(revive, blob)
	}
	const insert = `INSERT INTO bodies (account, body, encoding, email_id, preview, blob, structure, data)
		SELECT * FROM @rows AS u`
	t.execRow(insert, b.acct, body, int16(d.Encoding), d.EmailID[:], []byte(d.Preview), blob, d.Structure, d.Data)
}

// Replace implements mailstore.Replacer.
func (s *Store) Replace(
	ctx context.Context, from mailbox.ID, uid imap.UID, to mailbox.ID, m mailstore.Incoming,
) (mailstore.Replaced, error) {
	const op = "replace"
	list, err := s.receiver.Begin(op, []mailstore.Incoming{m})
	if err != nil {
		return mailstore.Replaced{}, err
	}
	r := &request{op: op, boxes: []mailbox.ID{from, to}, charges: true, reads: true}
	replaced, err := s.result(ctx, r, func(t *tx) (out mailstore.Replaced, err error) {
		// This comes before ends, so that it shares a round trip with the locks.
		const anyFlags, limit = 0, 1
		old, err := t.messageRows(from, imap.UIDSetNum(uid), anyFlags, limit)
		if err != nil {
			return out, err
		}
		src, dst, err := t.ends(op, from, to)
		if err != nil {
			return out, err
		}
		if len(old) == 0 {
			return out, refuse(mailbox.Expunged, op, "no such message")
		}
		t.freed = semantics.Charge(-1, old)
		out.UIDValidity = dst.UIDValidity
		out.Change, err = t.append(op, dst, list)
		if err != nil {
			return out, err
		}
		out.Expunge = t.rules(op, src).Expunge(old)
		t.remove(src.acct, src.num, old)
		t.release(src.acct, bodiesOf(old))
		t.conclude(src, out.Expunge)
		return out, nil
	})
	mayBeStored := err == nil || mailbox.KindOf(err) == mailbox.Unknown
	incoming.End(list, mayBeStored)
	return replaced, err
}
