package sqlite

import (
	"bytes"
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// SQL that reads bodies: columns with the encoding and the data, and the joins that these columns
// need after the table contents c. A packed body is read without the table bodies, which may be damaged.
const (
	bodyColumns = `coalesce(p.encoding, b.encoding), coalesce(p.data, b.data)`
	bodyJoins   = ` LEFT JOIN packed p ON p.number = c.packed LEFT JOIN bodies b ON b.body = iif(c.packed IS NULL, c.body, NULL)`
)

// Queries for the body of a message in a mailbox, and of a kept message. Both take an ID and a UID.
const (
	bodyQuery = `SELECT m.size, ` + bodyColumns + `, b.blob, ` + hiddenColumn + `
		FROM messages m LEFT JOIN contents c ON c.body = m.body` + bodyJoins
	liveBodyQuery = bodyQuery + ` WHERE m.box = (SELECT box FROM mailboxes WHERE id = ?) AND m.uid = ?`
	keptBodyQuery = bodyQuery + ` WHERE m.box = (SELECT box FROM kept WHERE id = ?) AND m.uid = ?`
)

// Body implements mailstore.Messages.
func (s *Store) Body(ctx context.Context, id mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	return s.body(ctx, liveBodyQuery, id, uid)
}

// body opens the message that liveBodyQuery or keptBodyQuery finds.
func (s *Store) body(ctx context.Context, query string, id mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	const op = "read body"
	var st incoming.Stored
	var size int64
	var found, stored bool
	readRow := func(c *sqlite3.Conn) error {
		found = false
		_, err := row(c, query, func(r *sqlite3.Stmt) {
			size = r.Int(0)
			stored = !r.Null(1)
			st.Encoding = incoming.Encoding(r.Int(1))
			st.Data = bytes.Clone(r.Bytes(2))
			copy(st.Blob[:], r.Bytes(3))
			found = !hiddenUIDs(r.Bytes(4)).Contains(uid)
		}, id[:], uint32(uid))
		return err
	}
	if err := s.read(ctx, op, readRow); err != nil {
		return nil, err
	}
	if !found {
		return nil, refuse(mailbox.Expunged, op, "")
	}
	if !stored {
		return nil, refuse(mailbox.Corrupt, op, "its bytes are missing in the database")
	}
	body, err := s.codec.Open(ctx, s.blobs, &st, size) // an open file stays readable after its deletion
	if mailbox.KindOf(err) != mailbox.NonExistent {
		return body, err
	}
	if s.guard != nil {
		if err := s.guard.check(); err != nil { // the directory of the blobs may be moved, or not mounted
			return nil, &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Err: err}
		}
	}
	// Either the message was expunged meanwhile, or the store is damaged. Reading the row again shows
	// which.
	if err := s.read(ctx, op, readRow); err != nil {
		return nil, err
	}
	if found {
		return nil, &mailbox.Error{Kind: mailbox.Corrupt, Op: op, Err: err}
	}
	return nil, &mailbox.Error{Kind: mailbox.Expunged, Op: op, Err: err}
}

// addPreviews computes the previews that the structures of small messages lack. The preview of a
// damaged message stays empty.
func (s *Store) addPreviews(c *sqlite3.Conn, box int64, p *mailstore.Page) error {
	const query = `SELECT m.size, p.encoding, p.data
		FROM messages m
		JOIN contents c ON c.body = m.body
		JOIN packed p ON p.number = c.packed
		WHERE m.box = ? AND m.uid = ? AND m.size <= ?`
	for i := range p.Rows {
		m := &p.Rows[i]
		if m.Preview != "" {
			continue
		}
		_, err := row(c, query, func(r *sqlite3.Stmt) {
			size := r.Int(0)
			encoding := incoming.Encoding(r.Int(1))
			body, _ := s.codec.Unpack(r.Bytes(2), encoding, size)
			m.Preview = s.receiver.Preview(body)
		}, box, uint32(m.UID), incoming.Small)
		if err != nil {
			return err
		}
	}
	return nil
}
