package memory

import (
	"bytes"
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// Page implements mailstore.Messages.
func (s *Store) Page(ctx context.Context, id mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	const op = "Page"
	p.Rows, p.ModSeq, p.More = p.Rows[:0], 0, false
	return s.readBox(ctx, op, id, func(w *World, b *box) error {
		p.ModSeq = b.ModSeq
		if b.PrivateSeen && !p.Guest.IsZero() {
			defer func() { semantics.ShowPrivateSeen(p.Rows, b.guestSeen[p.Guest]) }()
		}
		size := 0
		for m := range b.in(uids) {
			if len(p.Rows) >= limit || size >= mailstore.PageSize {
				p.More = true
				return nil
			}
			r := p.Add()
			if err := m.fill(r, fields); err != nil {
				return &mailbox.Error{Kind: mailbox.Corrupt, Op: op, Err: err}
			}
			size += len(r.Envelope) + len(r.Structure)
		}
		return nil
	})
}

// fill sets the requested fields of r.
func (m *mail) fill(r *mailstore.Row, fields mailstore.Fields) error {
	r.UID, r.ModSeq = m.uid, m.modseq
	if fields&mailstore.FieldFlags != 0 {
		r.Flags = m.flags
	}
	if fields&mailstore.FieldReceived != 0 {
		r.Received = m.received
	}
	if fields&mailstore.FieldSize != 0 {
		r.Size = m.draft.Bytes
	}
	if fields&mailstore.FieldSaved != 0 {
		r.Saved = m.saved
	}
	if fields&mailstore.FieldIDs != 0 {
		r.ThreadID, r.EmailID = m.thread, m.draft.EmailID
	}
	if fields&mailstore.FieldPreview != 0 {
		r.Preview = m.draft.Preview
	}
	if fields&mailstore.FieldStructure != 0 {
		r.Structure = append(r.Structure, m.draft.Structure...)
	}
	if fields&mailstore.FieldEnvelope != 0 {
		envelope, err := message.DecodeEnvelope(m.draft.Structure)
		if err != nil {
			return err
		}
		r.Envelope = append(r.Envelope, envelope...)
	}
	return nil
}

// Body implements mailstore.Messages.
func (s *Store) Body(ctx context.Context, id mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	const op = "Body"
	var data []byte
	err := s.read(ctx, op, func(w *World) error {
		if b := w.boxes[id]; b != nil {
			for m := range b.in(imap.UIDSetNum(uid)) {
				data = m.data
				return nil
			}
		}
		return refuse(mailbox.Expunged, op, "")
	})
	if err != nil {
		return nil, err
	}
	return body{bytes.NewReader(data)}, nil
}
