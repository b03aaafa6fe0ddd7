package postgres

import (
	"context"
	"fmt"
	"math"
	"strings"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// contentFields are the fields in the table bodies.
const contentFields = mailstore.FieldEnvelope | mailstore.FieldStructure | mailstore.FieldPreview |
	mailstore.FieldIDs | bodyFields

// bodyFields are the fields that come from the stored bytes of a message.
const bodyFields = mailstore.FieldBody | mailstore.FieldHeader

// startSize has room for nearly all packed headers. PostgreSQL reads no more of the value than that.
const startSize = 7900

var startOfData = fmt.Sprintf(`CASE WHEN c.blob IS NULL THEN substring(c.data FOR %d) ELSE c.data END`, startSize)

// These are the conditions of the indexes messages_unseen and messages_marked (\Flagged or
// \Deleted).
const (
	isUnseen = ` AND flags & 1 = 0`
	isMarked = ` AND flags & 12 <> 0`
)

// onlySent reports whether the column sent can replace the structure.
func onlySent(fields mailstore.Fields) bool {
	return fields&mailstore.FieldSent != 0 && fields&contentFields == mailstore.FieldStructure
}

// pageQuery returns the statement that reads the fields. Each row also has the ModSeq of the
// mailbox. If the mailbox has none of the messages, there is one row, with NULL as UID. A filter
// has the arguments $5 to $9: With, Without, ModSeq, Since and Before.
//
// All joins are lateral, so they keep the order of the ranges and of the index. Nothing is sorted,
// and no row is read beyond the limit.
func pageQuery(fields mailstore.Fields, only mailstore.Filter) string {
	structure, filter := `, c.structure, NULL::bigint`, ``
	if onlySent(fields) {
		structure = `, CASE WHEN m.sent IS NULL
			THEN (SELECT structure FROM bodies WHERE account = m.account AND body = m.body) END, m.sent`
	}
	data := `c.data`
	if fields&mailstore.FieldBody == 0 {
		data = startOfData
	}
	if only != (mailstore.Filter{}) {
		filter = `
			AND flags & $5 = $5 AND flags & $6 = 0
			AND greatest(m.modseq, b.base) >= $7
			AND ($8::bigint = 0 OR received >= $8)
			AND ($9::bigint = 0 OR received < $9)`
	}
	switch {
	case only.With&(mailbox.Flagged|mailbox.Deleted) != 0:
		filter += isMarked
	case only.Without&mailbox.Seen != 0:
		filter += isUnseen
	case only.Since != 0:
		filter += ` AND m.uid > coalesce((SELECT max(uid) FROM uid_dates WHERE mailbox = $1 AND latest < $8), 0)`
	}
	var q strings.Builder
	q.WriteString(`SELECT b.modseq, m.* FROM mailboxes b LEFT JOIN LATERAL (SELECT m.uid, greatest(m.modseq, b.base)`)
	for _, f := range []struct {
		fields  mailstore.Fields
		columns string
	}{
		{mailstore.FieldFlags, `, m.flags, m.keywords`},
		{mailstore.FieldReceived, `, m.received, m.zone`},
		{mailstore.FieldSize, `, m.size`},
		{mailstore.FieldSaved, `, m.saved`},
		{mailstore.FieldIDs, `, m.thread, c.email_id`},
		{mailstore.FieldPreview, `, c.preview`},
		{mailstore.FieldEnvelope | mailstore.FieldStructure, structure},
		{bodyFields, `, m.size AS length, c.encoding, ` + data + `, c.blob`},
		{mailstore.FieldDeletedBy, `, m.deleted_by`},
	} {
		if fields&f.fields != 0 {
			q.WriteString(f.columns)
		}
	}
	q.WriteString(` FROM unnest($2::bigint[], $3::bigint[]) WITH ORDINALITY AS s(first, last, n),
		LATERAL (SELECT * FROM messages m
			WHERE m.account = b.account AND m.box = b.box AND m.uid BETWEEN s.first AND s.last` + filter + `
			ORDER BY m.uid LIMIT $4) AS m`)
	if fields&contentFields != 0 && !onlySent(fields) { // for OFFSET 0, see bodyQuery
		q.WriteString(`, LATERAL (SELECT * FROM bodies WHERE account = m.account AND body = m.body OFFSET 0) AS c`)
	}
	q.WriteString(` ORDER BY s.n LIMIT $4) AS m ON true WHERE b.id = $1`)
	return q.String()
}

// Page implements mailstore.Messages. It usually takes one round trip.
func (s *Store) Page(
	ctx context.Context, id mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page,
) error {
	return s.page(ctx, pageQuery, id, uids, fields, limit, p)
}

// page implements Page and KeptPage, which differ in their queries.
func (s *Store) page(
	ctx context.Context, queryFor func(mailstore.Fields, mailstore.Filter) string,
	id mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page,
) error {
	const op = "read messages"
	query := queryFor(fields, p.Only)
	var seen guestSeen
	var headers *incoming.HeaderReader
	var err error
	// The first ranges fill the page, unless some have no messages.
	for n := limit + 1; ; n *= 8 {
		p.Rows = p.Rows[:0]
		p.ModSeq = 0
		p.More = false
		seen = guestSeen{}
		headers = s.codec.NewHeaderReader(fields)
		if fields&bodyFields == mailstore.FieldHeader {
			headers.CutAt = startSize
		}
		from, to := spans(uids[:min(n, len(uids))])
		args := []any{id[:], from, to, limit + 1}
		if f := p.Only; f != (mailstore.Filter{}) {
			args = append(args, int16(f.With), int16(f.Without), int64(min(f.ModSeq, math.MaxInt64)), f.Since, f.Before)
		}
		list := []stmt{{SQL: query, Args: args, Scan: s.rowScanner(fields, limit, p, headers)}}
		if !p.Guest.IsZero() {
			list = inSnapshot(append(list, seen.read(id, p.Guest, from, to, int64(limit+1))))
		}
		err = s.readJumped(ctx, op, jumpMailbox(id), list)
		if err != nil || p.More || n >= len(uids) {
			break
		}
	}
	if err == nil && p.ModSeq == 0 {
		err = refuse(mailbox.NonExistent, op, "no such mailbox")
	}
	if err == nil && headers != nil && len(headers.Incomplete) > 0 {
		err = s.completeHeaders(ctx, queryFor, id, headers.Incomplete, p)
	}
	if err == nil {
		headers.Finish(ctx, s.blobs, p)
	}
	if seen.private {
		semantics.ShowPrivateSeen(p.Rows, seen.flags)
	}
	return err
}

// completeHeaders reads the whole data of some rows of p, whose headers are very long, or were packed in one
// piece with their bodies. A message that was expunged meanwhile gets no header.
func (s *Store) completeHeaders(
	ctx context.Context, queryFor func(mailstore.Fields, mailstore.Filter) string, id mailbox.ID, rows []int, p *mailstore.Page,
) error {
	var uids imap.UIDSet
	rowOf := make(map[imap.UID]*mailstore.Row, len(rows))
	for _, i := range rows {
		uidset.Add(&uids, p.Rows[i].UID)
		rowOf[p.Rows[i].UID] = &p.Rows[i]
	}
	var whole mailstore.Page
	if err := s.page(ctx, queryFor, id, uids, mailstore.FieldStructure|bodyFields, len(rows), &whole); err != nil {
		return err
	}
	for i := range whole.Rows {
		rowOf[whole.Rows[i].UID].Header = whole.Rows[i].Header
	}
	return nil
}

// rowScanner returns a function that reads rows of pageQuery into p, until p has limit rows or
// mailstore.PageSize bytes.
func (s *Store) rowScanner(
	fields mailstore.Fields, limit int, p *mailstore.Page, headers *incoming.HeaderReader,
) func(records.Row) error {
	var latest, uid, modseq, received, size, saved, length int64
	var flags, encoding int16
	var zone int32
	var sent pgtype.Int8
	// These slices are valid until the next row is read.
	var keywords, structure, preview, thread, emailID, body, blobID, deletedBy pgtype.DriverBytes
	dest := []any{&latest, &uid, &modseq}
	for _, f := range []struct {
		fields mailstore.Fields
		dest   []any
	}{
		{mailstore.FieldFlags, []any{&flags, &keywords}},
		{mailstore.FieldReceived, []any{&received, &zone}},
		{mailstore.FieldSize, []any{&size}},
		{mailstore.FieldSaved, []any{&saved}},
		{mailstore.FieldIDs, []any{&thread, &emailID}},
		{mailstore.FieldPreview, []any{&preview}},
		{mailstore.FieldEnvelope | mailstore.FieldStructure, []any{&structure, &sent}},
		{bodyFields, []any{&length, &encoding, &body, &blobID}},
		{mailstore.FieldDeletedBy, []any{&deletedBy}},
	} {
		if fields&f.fields != 0 {
			dest = append(dest, f.dest...)
		}
	}
	words, bytes := semantics.Words{}, 0
	return func(r records.Row) error {
		if r.(pgx.Rows).RawValues()[1] == nil { // no messages
			err := r.Scan(append([]any{&latest}, make([]any, len(dest)-1)...)...)
			p.ModSeq = mailbox.ModSeq(latest)
			return err
		}
		if p.More || len(p.Rows) == limit || bytes >= mailstore.PageSize {
			p.More = true
			return nil
		}
		if err := r.Scan(dest...); err != nil {
			return err
		}
		p.ModSeq = mailbox.ModSeq(latest)
		m := p.Add()
		m.UID, m.ModSeq = imap.UID(uid), mailbox.ModSeq(modseq)
		if fields&mailstore.FieldFlags != 0 {
			m.Flags = mailbox.Flags{System: mailbox.SystemFlags(flags), Keywords: words.Text(keywords)}
		}
		if fields&mailstore.FieldReceived != 0 {
			m.Received = semantics.Time(received, int64(zone))
		}
		if fields&mailstore.FieldSaved != 0 {
			m.Saved = semantics.Time(saved, 0)
		}
		if sent.Valid {
			m.Sent = semantics.Time(sent.Int64, 0)
		}
		m.Size, m.Preview, m.DeletedBy = size, string(preview), string(deletedBy)
		copy(m.ThreadID[:], thread)
		copy(m.EmailID[:], emailID)
		if fields&mailstore.FieldStructure != 0 {
			m.Structure = append(m.Structure, structure...)
		}
		if fields&mailstore.FieldEnvelope != 0 {
			envelope, _ := message.DecodeEnvelope(structure) // empty if the structure is damaged
			m.Envelope = append(m.Envelope, envelope...)
		}
		if headers != nil {
			stored := incoming.Stored{Structure: structure, Encoding: incoming.Encoding(encoding), Data: body}
			copy(stored.Blob[:], blobID)
			bytes += headers.Add(p, &stored, length)
		} else if len(body) > 0 {
			// A damaged body stays empty: Body reports the error for this message alone.
			m.Body, _ = s.codec.Unpack(body, incoming.Encoding(encoding), length)
		}
		bytes += len(m.Envelope) + len(m.Structure) + len(m.Body)
		return nil
	}
}
