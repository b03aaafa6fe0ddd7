package newmail

import (
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// local is the Producer for the built-in store, which records how each message was added.
type local struct {
	store   mailstore.Mail
	deleted bool // see Reader.Deleted
}

// Watched implements Producer. The feed has all changes of the built-in store, so it needs no watch.
func (local) Watched(context.Context, string, string, mailbox.Event) (bool, error) {
	return false, nil
}

const describedFields = mailstore.FieldReceived | mailstore.FieldSize | mailstore.FieldStructure |
	mailstore.FieldPreview | mailstore.FieldIDs

// Describe implements Producer.
func (l local) Describe(ctx context.Context, e mailbox.Event, box mailstore.Info, uids imap.UIDSet) (Messages, error) {
	found := Messages{}
	var page mailstore.Page
	for err := range mailstore.Pages(ctx, l.store, e.Change.Mailbox, uids, describedFields, describeBatch, &page) {
		if mailbox.KindOf(err) == mailbox.NonExistent {
			break // the messages of a deleted mailbox may be kept
		}
		if err != nil {
			return nil, err
		}
		for _, row := range page.Rows {
			describe(found, e, row)
		}
	}
	if !l.deleted || len(found) == len(uidset.List(uids)) {
		return found, nil
	}
	return found, l.describeKept(ctx, found, e, box.Name, uids)
}

// describeKept adds the messages that have been deleted, and can be restored. Erased ones are not kept.
func (l local) describeKept(ctx context.Context, found Messages, e mailbox.Event, name string, uids imap.UIDSet) error {
	sources, err := l.keptSources(ctx, e, name)
	if err != nil {
		return err
	}
	id := e.Change.EmailID
	var page mailstore.Page
	for _, kept := range sources {
		err := l.store.KeptPage(ctx, kept.ID, uids, describedFields, describeBatch, &page)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			continue // it has just expired
		}
		if err != nil {
			return err
		}
		for _, row := range page.Rows {
			if id == [16]byte{} || id == row.EmailID {
				describe(found, e, row)
			}
		}
	}
	return nil
}

// keptSources returns the kept mailboxes that may have the messages of e. With an EMAILID, any may,
// as the mailbox may have been deleted. Otherwise only the UIDs identify the messages, and these are
// valid only for the event's own mailbox, not for an earlier one of the same name.
func (l local) keptSources(ctx context.Context, e mailbox.Event, name string) ([]mailstore.Info, error) {
	list, err := l.store.KeptMailboxes(ctx, e.Account)
	if err != nil || e.Change.EmailID != [16]byte{} {
		return list, err
	}
	list = slices.DeleteFunc(list, func(kept mailstore.Info) bool {
		return kept.Name != name || !kept.Deleted.IsZero() || kept.IsReplaced()
	})
	if len(list) == 0 {
		return nil, nil
	}
	current, err := l.store.Lookup(ctx, e.Account, name)
	if err != nil || current.ID != e.Change.Mailbox {
		return nil, err
	}
	return list, nil
}

// describe adds a message to found.
func describe(found Messages, e mailbox.Event, row mailstore.Row) {
	m, err := message.Decode(row.Structure)
	if err != nil {
		return // a damaged message must not hold up later ones
	}
	m.Preview = row.Preview
	found[row.UID] = Message{
		UID:      uint32(row.UID),
		Arrived:  e.Change.Delivered,
		EmailID:  emailID(row.EmailID),
		Received: row.Received.UTC(),
		Size:     row.Size,
		Summary:  m.Summary(),
	}
}
