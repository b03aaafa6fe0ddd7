package incoming

import (
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// A Message is a draft being appended.
type Message struct {
	Draft    *Draft
	Flags    mailbox.Flags
	Received time.Time // zero: now
	UID      imap.UID  // requested UID; 0: the next
	Delivery bool
	Saved    time.Time // zero: now
	IfOwner  *mailstore.OwnerLogin
}

// SaveDate returns the SAVEDATE of a message that is appended at the time now.
func (m Message) SaveDate(now time.Time) time.Time {
	if m.Saved.IsZero() {
		return now
	}
	return m.Saved
}

// Begin begins an append. It returns the messages with their drafts, whose bytes stay readable
// until End even if Discard is called. The error is of kind Cannot if another store received one of
// the messages, or if its draft was discarded. After an error, End must not be called.
func (rc *Receiver) Begin(op string, messages []mailstore.Incoming) ([]Message, error) {
	list := make([]Message, len(messages))
	for i, m := range messages {
		d, ok := m.Draft.(*Draft)
		if !ok || !d.From(rc) || !d.use() {
			End(list[:i], false)
			return nil, notReceived(op)
		}
		list[i] = Message{Draft: d, Flags: m.Flags, Received: m.Received, UID: m.UID, Delivery: m.Delivery, Saved: m.Saved, IfOwner: m.IfOwner}
	}
	return list, nil
}

func notReceived(op string) error {
	return &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "the message was not received by this store"}
}

// OwnerChanged returns the error for a failed mailstore.Incoming.IfOwner.
func OwnerChanged(op string) error {
	return &mailbox.Error{Kind: mailbox.NoPerm, Op: op, Text: "the owner's login has changed"}
}

// End ends the append that Begin began. Set stored if mailboxes now use the blobs of the messages,
// or if this is unknown. These blobs then stay when the drafts are discarded.
func End(list []Message, stored bool) {
	for _, m := range list {
		m.Draft.blobRef.release(stored)
	}
}

// Delivery reports whether all messages are marked as deliveries, which may exceed the quota.
func Delivery(list []Message) bool {
	return !slices.ContainsFunc(list, func(m Message) bool { return !m.Delivery })
}

// Usage returns the quota usage of messages.
func Usage(list []Message) mailbox.QuotaUsage {
	u := mailbox.QuotaUsage{Messages: int64(len(list))}
	for _, m := range list {
		u.Storage += m.Draft.Bytes
	}
	return u
}

// Rows returns the messages as values for package semantics.
func Rows(list []Message) []semantics.Message {
	rows := make([]semantics.Message, len(list))
	for i, m := range list {
		rows[i] = semantics.Message{UID: m.UID, Size: m.Draft.Bytes, Flags: m.Flags, Delivery: m.Delivery, EmailID: m.Draft.EmailID}
	}
	return rows
}
