package admin

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// errStopped ends the reading of rows when the caller wants no more.
var errStopped = errors.New("stopped")

// readableRows is like rowsOf, but skips the rows on damaged pages of the database. If there are any,
// an error of kind Corrupt follows the last row.
func readableRows(
	ctx context.Context, store mailstore.Store, box mailbox.ID, from imap.UID, fields mailstore.Fields,
) iter.Seq2[*mailstore.Row, error] {
	return func(yield func(*mailstore.Row, error) bool) {
		r := rowSalvager{store: store, box: box, fields: fields, yield: yield, next: from}
		err := r.read(ctx, uidsFrom(from))
		if mailbox.KindOf(err) == mailbox.Corrupt {
			err = r.salvage(ctx, err)
		}
		if err != nil && err != errStopped {
			yield(nil, err)
		}
	}
}

// A rowSalvager reads the rows of a mailbox in the order of their UIDs.
type rowSalvager struct {
	store  mailstore.Store
	box    mailbox.ID
	fields mailstore.Fields
	yield  func(*mailstore.Row, error) bool

	next   imap.UID    // all lower UIDs are done
	faulty imap.UIDSet // their rows cannot be read
}

func (r *rowSalvager) read(ctx context.Context, uids imap.UIDSet) error {
	for row, err := range rowsOf(ctx, r.store, r.box, uids, r.fields) {
		if err != nil {
			return err
		}
		r.next = row.UID + 1
		if !r.yield(row, nil) {
			return errStopped
		}
	}
	return nil
}

// salvage reads the remaining rows after the error cause.
func (r *rowSalvager) salvage(ctx context.Context, cause error) error {
	uidNext, err := r.uidNext(ctx)
	if err != nil {
		return errors.Join(cause, err)
	}
	if err := r.bisect(ctx, uidNext-1); err != nil || len(r.faulty) == 0 {
		return err
	}
	text := fmt.Sprintf("the messages with the UIDs %s are lost, or have lost their flags and dates", r.faulty)
	return &mailbox.Error{Kind: mailbox.Corrupt, Op: "read messages", Text: text, Err: cause}
}

// uidNext returns UIDNEXT without reading any message, as Snapshot would.
func (r *rowSalvager) uidNext(ctx context.Context) (imap.UID, error) {
	var empty mailstore.Page
	if err := r.store.Page(ctx, r.box, nil, 0, 1, &empty); err != nil {
		return 0, err
	}
	change, complete, err := r.store.ChangesSince(ctx, r.box, empty.ModSeq)
	if err != nil || !complete {
		return 0, errors.Join(err, errors.New("the mailbox has changed meanwhile"))
	}
	return change.Counts.UIDNext, nil
}

// bisect reads the rows up to the UID last. It halves a damaged range until single UIDs are left.
func (r *rowSalvager) bisect(ctx context.Context, last imap.UID) error {
	for r.next <= last {
		err := r.read(ctx, imap.UIDSet{{Start: r.next, Stop: last}})
		switch {
		case err == nil:
			r.next = last + 1
		case mailbox.KindOf(err) != mailbox.Corrupt:
			return err
		case r.next >= last:
			err = r.readBodyOnly(ctx, last)
		default:
			err = r.bisect(ctx, r.next+(last-r.next)/2)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readBodyOnly makes up a row for a message whose own row is damaged, if its bytes are readable.
func (r *rowSalvager) readBodyOnly(ctx context.Context, uid imap.UID) error {
	r.next = uid + 1
	body, err := r.store.Body(ctx, r.box, uid)
	if mailbox.KindOf(err) == mailbox.Expunged {
		return nil
	}
	uidset.Add(&r.faulty, uid)
	if err != nil {
		return ctx.Err()
	}
	now := time.Now()
	row := &mailstore.Row{UID: uid, Size: body.Size(), Received: now, Saved: now}
	body.Close()
	if !r.yield(row, nil) {
		return errStopped
	}
	return nil
}
