package search

import (
	"context"
	"iter"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/search/block"
	"github.com/starling-mail/starling/mailbox"
)

// pageLen is the number of messages read at a time.
const pageLen = 100

// A reader turns the messages of a mailbox into blocks. Only one goroutine may use it at a time.
type reader struct {
	store Store
	box   mailbox.ID
	pace  *Pace
	// extractor is nil if attachments are not searched.
	extractor *extractor

	page   mailstore.Page
	text   message.SearchedText
	writer block.Writer
	failed []failure
}

// A failure is a message that could not be read. Its text is not in the index, so every search
// returns this message.
type failure struct {
	uid imap.UID
	err error
}

// read adds the messages with the UIDs from first to last to the block b, until the block is full.
// It returns the last UID that it has considered.
func (r *reader) read(ctx context.Context, b *block.Block, first, last imap.UID) (done imap.UID, err error) {
	for err := range r.pages(ctx, first, last, mailstore.FieldStructure, pageLen) {
		if err == nil {
			err = r.pace.Wait(ctx, len(r.page.Rows))
		}
		if err != nil {
			return 0, err
		}
		for i := range r.page.Rows {
			row := &r.page.Rows[i]
			if err := r.add(ctx, b, row); err != nil {
				return 0, err
			}
			if b.Full() {
				return row.UID, nil
			}
		}
	}
	return last, nil
}

// add adds one message. Its error concerns the store, not the message.
func (r *reader) add(ctx context.Context, b *block.Block, row *mailstore.Row) error {
	defer r.writer.Reset()
	whole, err := r.readText(ctx, row)
	switch kind := mailbox.KindOf(err); {
	case err == nil && whole:
		r.writer.Finish(b, row.UID)
		return nil
	case kind == mailbox.Expunged:
		return nil
	case kind == mailbox.Unavailable || ctx.Err() != nil:
		return err
	case err != nil:
		r.failed = append(r.failed, failure{row.UID, err})
	}
	b.AddAny(row.UID)
	return nil
}

// readText passes the text of a message to the writer. If whole is false, the writer may lack some
// of the text. Then the caller must add the message with Block.AddAny, so that every search returns
// it.
func (r *reader) readText(ctx context.Context, row *mailstore.Row) (whole bool, err error) {
	m, err := message.Decode(row.Structure)
	if err != nil {
		return false, &mailbox.Error{Kind: mailbox.Corrupt, Op: "index message", Err: err}
	}
	body, err := r.store.Body(ctx, r.box, row.UID)
	if err != nil {
		return false, err
	}
	defer body.Close()
	whole, err = r.text.Each(m, body, func(p message.Piece) { r.writer.Add(sideOf(p.Area), p.Text, p.Continued) })
	if err == nil && r.extractor != nil {
		err = r.extractor.addTo(ctx, &r.writer, &m.Root, body)
	}
	return whole, err
}

// live returns the UIDs from first to last whose messages still exist.
func (r *reader) live(ctx context.Context, first, last imap.UID) (uids imap.UIDSet, err error) {
	for err := range r.pages(ctx, first, last, 0, 10_000) {
		if err != nil {
			return nil, err
		}
		for i := range r.page.Rows {
			uidset.Add(&uids, r.page.Rows[i].UID)
		}
	}
	return uids, nil
}

// pages reads the messages with the UIDs from first to last into r.page.
func (r *reader) pages(ctx context.Context, first, last imap.UID, fields mailstore.Fields, limit int) iter.Seq[error] {
	return mailstore.Pages(ctx, r.store, r.box, imap.UIDSet{{Start: first, Stop: last}}, fields, limit, &r.page)
}
