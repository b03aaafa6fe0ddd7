package sqlite

import (
	"context"
	"io"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// maxUID is the highest UID (RFC 9051 §2.3.1.1).
const maxUID = 1<<32 - 1

// bodyNumber returns the number of a new body. It consists of the box and the UID of the first
// message that has the body.
func bodyNumber(box int64, uid imap.UID) int64 { return box<<32 | int64(uid) }

// bodyOrigin is the reverse of bodyNumber.
func bodyOrigin(body int64) (box int64, uid imap.UID) { return body >> 32, imap.UID(body & maxUID) }

// Receive implements mailstore.Messages.
func (s *Store) Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error) {
	d, err := s.receiver.Receive(ctx, r, limit)
	if err != nil {
		return nil, err
	}
	return d, nil
}

// Append implements mailstore.Messages.
func (s *Store) Append(ctx context.Context, id mailbox.ID, messages []mailstore.Incoming) (mailstore.Appended, error) {
	const op = "append"
	list, err := s.receiver.Begin(op, messages)
	if err != nil {
		return mailstore.Appended{}, err
	}
	s.wal.pace(len(list))
	a, err := s.writeOne(ctx, op, func(t *tx) (a mailstore.Appended, err error) {
		b, err := findBox(t.c, op, id)
		if err != nil {
			return a, err
		}
		a.UIDValidity = b.UIDValidity
		if len(list) == 0 {
			a.Change = t.s.rules(op, &b).Unchanged()
			return a, nil
		}
		a.Change, err = t.append(op, &b, list)
		return a, err
	})
	incoming.End(list, err == nil || mailbox.KindOf(err) == mailbox.Unknown)
	return a, err
}

// checkLogin checks mailstore.Incoming.IfOwner, which may be nil.
func (t *tx) checkLogin(op string, b *box, owner *mailstore.OwnerLogin) error {
	if owner == nil {
		return nil
	}
	const query = `SELECT name, password FROM users WHERE account = ?1 AND NOT disabled`
	var found mailstore.OwnerLogin
	err := t.Rows(query, records.Into(&found.Name, &found.Password), b.acct)
	if err == nil && found != *owner {
		return incoming.OwnerChanged(op)
	}
	return err
}

// append adds messages to b in one Change.
func (t *tx) append(op string, b *box, list []incoming.Message) (*mailbox.Change, error) {
	if t.s.cleaner.WrongDatabase() { // the mail would be missing when the right one is back
		return nil, unavailable(op, cleanup.ErrWrongDatabase)
	}
	if err := t.checkLogin(op, b, list[0].IfOwner); err != nil {
		return nil, err
	}
	mail := addition{usage: incoming.Usage(list), delivery: incoming.Delivery(list)}
	if err := t.chargeMail(op, b, mail); err != nil {
		return nil, err
	}
	rows := incoming.Rows(list)
	m, err := t.s.rulesToAdd(t.c, op, b, rows)
	if err != nil {
		return nil, err
	}
	a, err := m.Append(rows)
	if err != nil {
		return nil, err
	}
	if err := t.setKeywords(op, b, m.Keywords, a.Keywords); err != nil {
		return nil, err
	}
	for i, added := range a.Messages {
		t.insert(b, a.Change.ModSeq, added, list[i])
	}
	t.conclude(b, a.Change)
	return a.Change, nil
}

// insert writes one message's rows.
func (t *tx) insert(b *box, modseq mailbox.ModSeq, added semantics.Message, m incoming.Message) {
	const insert = `INSERT INTO messages (
			box, uid, modseq, created, flags, keywords,
			size, received, zone, saved, body, thread)
		VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`
	d := m.Draft
	body := t.store(bodyNumber(b.num, added.UID), d)
	thread := t.thread(b.acct, d)
	received := m.Received
	if received.IsZero() {
		received = t.now
	}
	_, zone := received.Zone()
	saved := m.SaveDate(t.now)
	t.Exec(insert,
		b.num, uint32(added.UID), int64(modseq), int64(modseq), int(added.Flags.System), added.Flags.Keywords,
		d.Bytes, received.Unix(), zone, saved.Unix(), body, thread[:])
}

// store writes the body of d under a new number, and returns that number. If an earlier append of d
// has already written the body, the new message shares it, and store returns the existing number.
func (t *tx) store(newNumber int64, d *incoming.Draft) int64 {
	// If the earlier append was rolled back, another body may have its number now. So the query
	// also compares the hash: bodies with the same hash have the same bytes.
	const sameBody = `SELECT 1 FROM contents WHERE body = ? AND email_id = ?`
	if d.Body != 0 && t.hasRow(sameBody, d.Body, d.EmailID[:]) {
		t.share(d.Body)
		return d.Body
	}
	if d.Blob.IsZero() {
		t.storePacked(newNumber, d)
	} else {
		t.storeBlob(newNumber, d)
	}
	d.Body = newNumber
	return newNumber
}

// storePacked writes a body that is kept in the database. The column preview stays empty: see
// scanRow and addPreviews.
func (t *tx) storePacked(body int64, d *incoming.Draft) {
	t.Exec(`INSERT INTO packed (encoding, data) VALUES (?, ?)`, int(d.Encoding), d.Data)
	t.Exec(`INSERT INTO contents (body, email_id, structure, preview, packed)
		VALUES (?, ?, ?, '', last_insert_rowid())`,
		body, d.EmailID[:], d.Structure)
}

// storeBlob does the same as storePacked, for a body that is in a blob. Other recipients' bodies
// may have the same blob.
func (t *tx) storeBlob(body int64, d *incoming.Draft) {
	t.Exec(`DELETE FROM dead_blobs WHERE blob = ?`, d.Blob[:])
	t.Exec(`INSERT INTO bodies (body, encoding, data, blob) VALUES (?, ?, ?, ?)`, body, int(d.Encoding), d.Data, d.Blob[:])
	t.Exec(`INSERT INTO contents (body, email_id, structure, preview) VALUES (?, ?, ?, '')`, body, d.EmailID[:], d.Structure)
}

// share records that one more message uses a body. The table shared has the number of messages for
// each body that several messages use.
func (t *tx) share(body int64) {
	t.Exec(`INSERT INTO shared (body, owners) VALUES (?, 2) ON CONFLICT (body) DO UPDATE SET owners = owners + 1`, body)
}

// thread returns the thread of a message, or a new thread if none is known. It records the
// message's IDs as members of the thread.
func (t *tx) thread(acct int64, d *incoming.Draft) (thread [16]byte) {
	thread = d.Thread
	var unknown []int // indexes of Keys
	for n := range d.Keys {
		i := n
		if d.HasID { // the IDs of the messages that this one answers take precedence over its own ID
			i = (n + 1) % len(d.Keys)
		}
		allUnknown := len(unknown) == n
		known := t.row(`SELECT thread FROM threads WHERE account = ? AND key = ?`, func(r *sqlite3.Stmt) {
			if allUnknown { // the first known ID decides
				copy(thread[:], r.Bytes(0))
			}
		}, acct, d.Keys[i][:])
		if !known {
			unknown = append(unknown, i)
		}
	}
	for _, i := range unknown {
		t.Exec(`INSERT OR IGNORE INTO threads (account, key, thread) VALUES (?, ?, ?)`, acct, d.Keys[i][:], thread[:])
	}
	return thread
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
	r, err := s.writeOne(ctx, op, func(t *tx) (r mailstore.Replaced, err error) {
		src, dst, err := findEnds(t.c, op, from, to)
		if err != nil {
			return r, err
		}
		old, err := messageRows(t.c, op, src, imap.UIDSetNum(uid), 0, 1)
		if err != nil {
			return r, err
		}
		if len(old) == 0 {
			return r, refuse(mailbox.Expunged, op, "no such message")
		}
		t.freed = semantics.Charge(-1, old)
		r.UIDValidity = dst.UIDValidity
		if r.Change, err = t.append(op, dst, list); err != nil {
			return r, err
		}
		r.Expunge = t.s.rules(op, src).Expunge(old)
		t.remove(src.num, r.Expunge.Expunged)
		t.release(old[0].Body)
		t.conclude(src, r.Expunge)
		return r, nil
	})
	incoming.End(list, err == nil || mailbox.KindOf(err) == mailbox.Unknown)
	return r, err
}
