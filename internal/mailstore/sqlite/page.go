package sqlite

import (
	"context"
	"errors"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// contentFields are the fields for which a page also needs the table contents.
const contentFields = structureFields | mailstore.FieldIDs | bodyFields

// bodyFields are the fields that come from the stored bytes of a message.
const bodyFields = mailstore.FieldBody | mailstore.FieldHeader

// structureFields are the fields that come from the column contents.structure.
const structureFields = mailstore.FieldEnvelope | mailstore.FieldStructure | mailstore.FieldPreview

// A pageRequest selects the messages and the fields of a page.
type pageRequest struct {
	uids   imap.UIDSet
	fields mailstore.Fields
	limit  int // of rows

	headers *incoming.HeaderReader // set by page
}

// pageQuery returns the statement that reads the fields. Connections cache each statement by its
// text, and there are few different texts.
func pageQuery(fields mailstore.Fields) string {
	var q strings.Builder
	q.WriteString(`SELECT m.uid, m.modseq`)
	for _, f := range []struct {
		fields  mailstore.Fields
		columns string
	}{
		{mailstore.FieldFlags, `, m.flags, m.keywords`},
		{mailstore.FieldReceived, `, m.received, m.zone`},
		{mailstore.FieldSize, `, m.size`},
		{mailstore.FieldSaved, `, m.saved`},
		{mailstore.FieldIDs, `, m.thread, c.email_id`},
		{structureFields, `, c.structure`},
		{bodyFields, `, m.size, ` + bodyColumns + `, b.blob`},
		{mailstore.FieldDeletedBy, `, m.deleted_by`},
	} {
		if fields&f.fields != 0 {
			q.WriteString(f.columns)
		}
	}
	q.WriteString(` FROM messages m`)
	if fields&contentFields != 0 {
		// CROSS JOIN makes SQLite read the rows in the order of the table messages. The join leaves
		// out messages without contents, which only a damaged store has.
		q.WriteString(` CROSS JOIN contents c ON c.body = m.body`)
	}
	if fields&bodyFields != 0 {
		q.WriteString(bodyJoins)
	}
	q.WriteString(` WHERE m.box = ? AND m.uid BETWEEN ? AND ? ORDER BY m.uid LIMIT ?`)
	return q.String()
}

// Page implements mailstore.Messages.
func (s *Store) Page(ctx context.Context, id mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	const query = `SELECT m.box, m.modseq, m.private_seen, ` + hiddenColumn + `
		FROM mailboxes m WHERE m.id = ?`
	return s.page(ctx, pageRequest{uids: uids, fields: fields, limit: limit}, p, func(c *sqlite3.Conn, op string) (b box, err error) {
		err = needRow(c, op, "no such mailbox", query, func(r *sqlite3.Stmt) {
			b.num = r.Int(0)
			b.ModSeq = mailbox.ModSeq(r.Int(1))
			b.PrivateSeen = r.Int(2) != 0
			b.hidden = hiddenUIDs(r.Bytes(3))
		}, id[:])
		return b, err
	})
}

// page fills p with messages of the box that find returns.
func (s *Store) page(ctx context.Context, req pageRequest, p *mailstore.Page, find func(c *sqlite3.Conn, op string) (box, error)) error {
	const op = "read messages"
	p.Rows = p.Rows[:0]
	p.ModSeq = 0
	p.More = false
	req.headers = s.codec.NewHeaderReader(req.fields)
	err := s.read(ctx, op, func(c *sqlite3.Conn) error {
		b, err := find(c, op)
		if err != nil {
			return err
		}
		p.ModSeq = b.ModSeq
		if err := s.fillPage(c, &b, req, p); err != nil && err != errPageFull {
			return err
		}
		if req.fields&mailstore.FieldPreview != 0 {
			if err := s.addPreviews(c, b.num, p); err != nil {
				return err
			}
		}
		if b.PrivateSeen && !p.Guest.IsZero() {
			return showGuest(c, b.num, p)
		}
		return nil
	})
	if err == nil {
		req.headers.Finish(ctx, s.blobs, p)
	}
	return err
}

// errPageFull ends the reading of rows.
var errPageFull = errors.New("the page is full")

// bundlesSuffice reports whether bundles have all of these fields.
func bundlesSuffice(fields mailstore.Fields) bool {
	inBundles := mailstore.FieldFlags | mailstore.FieldReceived | mailstore.FieldSize | mailstore.FieldSent
	if fields&mailstore.FieldSent != 0 { // the structure is then only a substitute for the date
		inBundles |= mailstore.FieldStructure
	}
	return fields&^inBundles == 0
}

// fillPage adds the rows of a page. It reads only the bundles if they have all requested fields.
func (s *Store) fillPage(c *sqlite3.Conn, b *box, req pageRequest, p *mailstore.Page) (err error) {
	req.uids = b.visible(req.uids)
	if bundlesSuffice(req.fields) {
		req.uids, err = eachBundled(c, b.num, req.uids, p.Only, func(e *bundleEntry) error {
			if len(p.Rows) == req.limit {
				p.More = true
				return errPageFull
			}
			e.fill(p.Add(), req.fields)
			return nil
		})
	}
	if err != nil || len(req.uids) == 0 {
		return err
	}
	first := len(p.Rows)
	if err := s.addMessageRows(c, b, req, p); err != nil && err != errPageFull {
		return err
	}
	return flagsFromBundles(c, b, req.fields, p.Rows[first:])
}

// addMessageRows adds rows from the table messages to a page. Their flags may be outdated.
func (s *Store) addMessageRows(c *sqlite3.Conn, b *box, req pageRequest, p *mailstore.Page) error {
	query := pageQuery(req.fields)
	words := semantics.Words{}
	size := 0
	addRow := func(r *sqlite3.Stmt) error {
		if len(p.Rows) == req.limit || size >= mailstore.PageSize {
			p.More = true
			return errPageFull
		}
		row := p.Add()
		stored, length := scanRow(r, req.fields, words, row)
		if req.headers != nil {
			size += req.headers.Add(p, &stored, length)
		} else if len(stored.Data) > 0 {
			// If the body is damaged, it stays empty. The method Body then reports the error for this
			// message alone.
			row.Body, _ = s.codec.Unpack(stored.Data, stored.Encoding, length)
		}
		size += len(row.Envelope) + len(row.Structure) + len(row.Body)
		return nil
	}
	for _, span := range req.uids {
		wanted := req.limit - len(p.Rows) + 1 // a further row shows that the page is full
		if err := rows(c, query, addRow, b.num, uint32(span.Start), uint32(span.Stop), wanted); err != nil {
			return err
		}
	}
	return nil
}

// flagsFromBundles replaces the flags and ModSeqs of rows by the current ones, which bundles have.
func flagsFromBundles(c *sqlite3.Conn, b *box, fields mailstore.Fields, list []mailstore.Row) error {
	uids := make(imap.UIDSet, 0, 8)
	for i := range list {
		uidset.Add(&uids, list[i].UID)
	}
	next := 0
	_, err := eachBundled(c, b.num, uids, mailstore.Filter{}, func(e *bundleEntry) error {
		if next == len(list) || list[next].UID != e.UID {
			return errBundle
		}
		e.fill(&list[next], fields&mailstore.FieldFlags)
		next++
		return nil
	})
	return err
}

// fill sets the fields of a row that an entry has.
func (e *bundleEntry) fill(m *mailstore.Row, fields mailstore.Fields) {
	m.UID, m.ModSeq = e.UID, e.ModSeq
	if fields&mailstore.FieldFlags != 0 {
		m.Flags = e.Flags
	}
	if fields&mailstore.FieldReceived != 0 {
		m.Received = semantics.Time(e.received, e.zone)
	}
	if fields&mailstore.FieldSize != 0 {
		m.Size = e.Size
	}
	if fields&mailstore.FieldSent != 0 {
		m.Sent = semantics.Time(e.sent, 0)
	}
}

// scanRow reads a row of pageQuery into m. For bodyFields it returns the stored message, which is valid
// until the next row, and its size.
func scanRow(
	r *sqlite3.Stmt, fields mailstore.Fields, words semantics.Words, m *mailstore.Row,
) (body incoming.Stored, size int64) {
	m.UID, m.ModSeq = imap.UID(r.Int(0)), mailbox.ModSeq(r.Int(1))
	i := 2
	if fields&mailstore.FieldFlags != 0 {
		m.Flags = mailbox.Flags{System: mailbox.SystemFlags(r.Int(i)), Keywords: words.Text(r.Bytes(i + 1))}
		i += 2
	}
	if fields&mailstore.FieldReceived != 0 {
		m.Received = semantics.Time(r.Int(i), r.Int(i+1))
		i += 2
	}
	if fields&mailstore.FieldSize != 0 {
		m.Size = r.Int(i)
		i++
	}
	if fields&mailstore.FieldSaved != 0 {
		m.Saved = semantics.Time(r.Int(i), 0)
		i++
	}
	if fields&mailstore.FieldIDs != 0 {
		copy(m.ThreadID[:], r.Bytes(i))
		copy(m.EmailID[:], r.Bytes(i+1))
		i += 2
	}
	if fields&structureFields != 0 {
		stored := r.Bytes(i)
		i++
		if fields&mailstore.FieldStructure != 0 {
			m.Structure = append(m.Structure, stored...)
		}
		if fields&mailstore.FieldEnvelope != 0 {
			envelope, _ := message.DecodeEnvelope(stored) // empty if the structure is damaged
			m.Envelope = append(m.Envelope, envelope...)
		}
		if fields&mailstore.FieldPreview != 0 {
			preview, _ := message.DecodePreview(stored)
			m.Preview = string(preview)
		}
	}
	if fields&bodyFields != 0 {
		size = r.Int(i)
		body = incoming.Stored{Structure: m.Structure, Encoding: incoming.Encoding(r.Int(i + 1)), Data: r.Bytes(i + 2)}
		copy(body.Blob[:], r.Bytes(i+3))
		i += 4
	}
	if fields&mailstore.FieldDeletedBy != 0 {
		m.DeletedBy = r.Text(i)
	}
	return body, size
}
