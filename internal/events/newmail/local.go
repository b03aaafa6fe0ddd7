package newmail

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// local is the Producer for the built-in store, which records how each message was added.
type local struct{ store mailstore.Mail }

// Watched implements Producer. The feed has all changes of the built-in store, so it needs no watch.
func (local) Watched(context.Context, string, string, mailbox.Event) (bool, error) {
	return false, nil
}

// Describe implements Producer.
func (l local) Describe(ctx context.Context, e mailbox.Event, _ mailstore.Info, uids imap.UIDSet) (Messages, error) {
	const fields = mailstore.FieldReceived | mailstore.FieldSize | mailstore.FieldStructure | mailstore.FieldPreview
	found := Messages{}
	var page mailstore.Page
	for err := range mailstore.Pages(ctx, l.store, e.Change.Mailbox, uids, fields, describeBatch, &page) {
		if err != nil {
			return nil, err
		}
		for _, row := range page.Rows {
			m, err := message.Decode(row.Structure)
			if err != nil {
				continue // a damaged message must not hold up later ones
			}
			m.Preview = row.Preview
			found[row.UID] = Message{
				UID:      uint32(row.UID),
				Arrived:  e.Change.Delivered,
				Received: row.Received.UTC(),
				Size:     row.Size,
				Summary:  m.Summary(),
			}
		}
	}
	return found, nil
}
