package webhook

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/message"
)

// A Message describes a message that was added to a mailbox.
type Message struct {
	UID uint32 `json:"uid"`
	// Arrived is false if the message was moved, copied, imported or appended by a client. On an
	// upstream this is a guess.
	Arrived bool `json:"arrived"`
	// Missing means that the message was gone or could not be read: its description is empty.
	Missing  bool      `json:"missing,omitempty"`
	Received time.Time `json:"received,omitzero"` // INTERNALDATE
	Size     int64     `json:"size,omitempty"`
	message.Summary
}

// Upstreams read mail on other servers.
type Upstreams interface {
	// Watched reports whether a watch reports the new messages of e. The mailbox's name may be unknown.
	Watched(ctx context.Context, user, name string, e mailbox.Event) (bool, error)
	// Describe returns the readable messages among uids, which e has added to an open account.
	Describe(ctx context.Context, e mailbox.Event, box mailstore.Info, uids imap.UIDSet) (map[imap.UID]Message, error)
}

// MessageEvent returns the event about one new message. Its ID follows from the parameter key and
// the UID.
func MessageEvent(e Event, key string, m Message, flags mailbox.Flags) Event {
	if _, err := m.Received.MarshalText(); err != nil { // JSON has no form for some years
		m.Received = time.Time{}
	}
	sum := sha256.Sum256(fmt.Append(nil, key, " ", m.UID))
	added := mailbox.FlagChange{UIDs: uidset.Of(imap.UID(m.UID)), Flags: flags}
	e.ID, e.Kind, e.Message = hex.EncodeToString(sum[:16]), KindMessages, &m
	e.Added, e.Flags, e.Expunged = added.UIDs.String(), []Flags{flagsOf(added)}, ""
	return e
}

// Report returns the event that makes Hooks send e, which a watch has made.
func (e Event) Report(account mailbox.AccountID, box mailbox.ID) mailbox.Event {
	if e.Version, e.AccountID = Version, account.String(); !box.IsZero() {
		e.MailboxID = box.String()
	}
	report, _ := json.Marshal(e) // fails only for times that a Message does not have
	return mailbox.Event{Kind: mailbox.EventWatched, Account: account, Mailbox: box, Name: e.Mailbox, Report: string(report)}
}

// only returns e with the added messages and the flags of the UIDs that keep returns.
func only(e mailbox.Event, keep func(imap.UIDSet) imap.UIDSet) mailbox.Event {
	c := *e.Change
	c.Added, c.Flags = keep(c.Added), nil
	for _, f := range e.Change.Flags {
		if f.UIDs = keep(f.UIDs); len(f.UIDs) > 0 {
			c.Flags = append(c.Flags, f)
		}
	}
	e.Change = &c
	return e
}

// watched reports whether a watch reports the new messages of a Change.
func (n *Names) watched(ctx context.Context, e mailbox.Event, out Event) (bool, error) {
	if n.Upstreams == nil {
		return false, nil
	}
	return n.Upstreams.Watched(ctx, out.User, out.Mailbox, e)
}

// describeBatch is the number of messages that are read at a time.
const describeBatch = 50

// NewMessages calls tell with an Event for each new message that e reports, or only for those that
// have arrived. It stops at the first error.
func (n *Names) NewMessages(ctx context.Context, e mailbox.Event, onlyArrived bool, tell func(Event) error) error {
	if e.Change == nil { // perhaps the report of a watch
		if out := newEvent(e); out.Message != nil && (out.Message.Arrived || !onlyArrived) {
			return tell(out)
		}
		return nil
	}
	c, remote := e.Change, n.store.Traits(e.Account).Relay != nil
	if len(c.Added) == 0 || onlyArrived && !remote && !c.Delivered {
		return nil
	}
	out, err := n.Event(ctx, e)
	if err != nil {
		return err
	}
	if watched, err := n.watched(ctx, e, out); err != nil || watched {
		return err
	}
	box, err := n.mailbox(ctx, e.Account, e.Mailbox)
	if err != nil {
		return err
	}
	out.SpecialUse = box.use
	for uids := range uidset.Chunks(c.Added, describeBatch) {
		var found map[imap.UID]Message
		if remote {
			found, err = n.Upstreams.Describe(ctx, e, mailstore.Info{Name: box.name, UIDValidity: box.validity}, uids)
		} else {
			found, err = n.describe(ctx, c, uids)
		}
		if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
			return fmt.Errorf("describe new messages: %w", err)
		}
		for _, uid := range uidset.List(uids) {
			m, ok := found[uid]
			if !ok {
				m = Message{UID: uint32(uid), Arrived: c.Delivered, Missing: true}
			}
			var flags mailbox.Flags
			for _, f := range c.Flags {
				if f.User.IsZero() && f.UIDs.Contains(uid) {
					flags = f.Flags
				}
			}
			if m.Arrived || !onlyArrived {
				if err := tell(MessageEvent(out, out.ID, m, flags)); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// describe reads messages of the local store.
func (n *Names) describe(ctx context.Context, c *mailbox.Change, uids imap.UIDSet) (map[imap.UID]Message, error) {
	const fields = mailstore.FieldReceived | mailstore.FieldSize | mailstore.FieldStructure | mailstore.FieldPreview
	found, page := map[imap.UID]Message{}, mailstore.Page{}
	for err := range mailstore.Pages(ctx, n.store, c.Mailbox, uids, fields, describeBatch, &page) {
		if err != nil {
			return nil, err
		}
		for _, r := range page.Rows {
			if m, err := message.Decode(r.Structure); err == nil {
				m.Preview = r.Preview
				found[r.UID] = Message{UID: uint32(r.UID), Arrived: c.Delivered, Received: r.Received.UTC(), Size: r.Size, Summary: m.Summary()}
			}
		}
	}
	return found, nil
}
