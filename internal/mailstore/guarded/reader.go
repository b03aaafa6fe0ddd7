// Package guarded reads mail for a session whose login or rights may have been revoked. IMAP and POP3 show
// messages only through it, and so keep promise P10 of docs/internals/architecture.md.
//
// A session has a copy of its login and rights, which a revocation reaches late. So it confirms them after it
// has learned of a message, and before it shows this message. If the message was stored after a revocation,
// the confirmation sees the revocation.
package guarded

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Guard knows whether a session may still read one mailbox. Its errors are passed on unchanged.
type Guard interface {
	// Confirmed returns the highest UID of which the session knew before its last confirmation, or 0.
	Confirmed() imap.UID
	// Confirm asks the store.
	Confirm(context.Context) error
	// Recheck asks only if this node has heard of a change. It is cheap enough for each message.
	Recheck(context.Context) error
}

// A Store has the messages.
type Store interface {
	mailstore.PageReader
	Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error)
}

// A Reader is a Store for the mailbox of its Guard. One goroutine at a time may use it.
type Reader struct {
	Store Store
	Guard Guard
}

// Page is mailstore.Messages.Page. After an error the page has no rows.
func (r Reader) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	err := r.Store.Page(ctx, box, uids, fields, limit, p)
	if err == nil {
		var last imap.UID
		if len(p.Rows) > 0 {
			last = p.Rows[len(p.Rows)-1].UID
		}
		err = r.Permit(ctx, last)
	}
	if err != nil {
		p.Rows = p.Rows[:0]
	}
	return err
}

// Body is mailstore.Messages.Body.
func (r Reader) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	body, err := r.Store.Body(ctx, box, uid)
	if err != nil {
		return nil, err
	}
	if err := r.Permit(ctx, uid); err != nil {
		body.Close()
		return nil, err
	}
	return body, nil
}

// Permit returns an error if the session may not be shown the known messages up to the UID last. It is for
// data that has come another way: from a cache, a search or a backend.
func (r Reader) Permit(ctx context.Context, last imap.UID) error {
	if last > r.Guard.Confirmed() {
		return r.Guard.Confirm(ctx)
	}
	return r.Guard.Recheck(ctx)
}
