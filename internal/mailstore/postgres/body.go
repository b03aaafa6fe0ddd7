package postgres

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// bodyQuery reads the body of the message with the UID $2. PostgreSQL may have planned it while the
// tables were empty. OFFSET 0 makes it look up each row by its key nevertheless, instead of reading
// all bodies of the account.
const bodyQuery = `SELECT true, m.size, c.encoding, c.data, c.blob FROM mailboxes b,
	LATERAL (SELECT * FROM messages WHERE account = b.account AND box = b.box AND uid = $2 OFFSET 0) AS m,
	LATERAL (SELECT * FROM bodies WHERE account = m.account AND body = m.body OFFSET 0) AS c WHERE b.id = $1`

// Body implements mailstore.Messages. A large body that is open can still be read for
// Options.BodyGrace after its last message was removed.
func (s *Store) Body(ctx context.Context, id mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	return s.body(ctx, bodyQuery, id, uid)
}

// body implements Body and KeptBody, which differ in their queries.
func (s *Store) body(ctx context.Context, sql string, id mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	const op = "read body"
	var size int64
	var stored incoming.Stored
	found := false
	query := stmt{
		SQL:  sql,
		Args: []any{id[:], int64(uid)},
		Scan: records.Into(&found, &size, &stored.Encoding, &stored.Data, records.ID(stored.Blob[:])),
	}
	if err := s.read(ctx, op, []stmt{query}); err != nil {
		return nil, err
	}
	if !found {
		return nil, refuse(mailbox.Expunged, op, "")
	}
	opened, err := s.codec.Open(ctx, s.blobs, &stored, size)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		// Either the message was expunged meanwhile, or the store is damaged. Reading the row again
		// shows which.
		found = false
		if err := s.read(ctx, op, []stmt{query}); err != nil {
			return nil, err
		}
		if found {
			return nil, s.missingBlob(ctx, op, err)
		}
		return nil, &mailbox.Error{Kind: mailbox.Expunged, Op: op, Err: err}
	}
	return opened, err
}
