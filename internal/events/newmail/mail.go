// Package newmail defines the event for a new mail
// (docs/internals/design/new-mail.md#one-event-type).
//
// A Mail has two producers: this package describes the mail of the local store (local.go), and
// package mailwatch describes the mail on backends. Webhooks and phones get Mails from a Reader,
// and imapd watch gets them straight from mailwatch.
package newmail

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/mailbox"
)

// A Mail says that a message was added to a mailbox.
type Mail struct {
	ID   string    // equal in every repeat of the event
	Time time.Time // when Starling noticed the message, by its own clock
	Origin
	Message Message
	Flags   mailbox.Flags

	Counts *mailbox.Counts // of the mailbox with the message; nil if unknown
	// Since and ModSeq are the mailbox's HIGHESTMODSEQ before and after the change. Both are 0 if a
	// watch has found the message.
	Since, ModSeq mailbox.ModSeq
}

// An Origin is the account and the mailbox that an event concerns.
type Origin struct {
	User    string // empty if the user was removed long ago
	Account mailbox.AccountID
	Mailbox Mailbox // zero for an event about the whole account
}

// A Mailbox identifies a mailbox for consumers.
type Mailbox struct {
	ID          mailbox.ID
	Name        string // empty if the mailbox was deleted
	UIDValidity uint32
	SpecialUse  []imap.MailboxAttr // RFC 6154
}

// A Message describes a message. Its JSON form is part of the webhook payload and of queued events.
type Message struct {
	UID uint32 `json:"uid,omitempty"` // 0 in a Delivery
	// Arrived is false if the message was moved, copied, imported or appended by a client. On a
	// backend this is a guess.
	Arrived bool `json:"arrived"`
	// Missing means that the message was gone or is damaged: its description is empty.
	Missing bool `json:"missing,omitempty"`
	// EmailID is the EMAILID of RFC 8474, which a move keeps. Only the built-in store sets it.
	EmailID  string    `json:"email_id,omitempty"`
	Received time.Time `json:"received,omitzero"` // INTERNALDATE
	Size     int64     `json:"size,omitempty"`
	message.Summary

	// Text is set only on request. TextTruncated means that it was cut at the requested size.
	Text          string `json:"text,omitempty"`
	TextTruncated bool   `json:"text_truncated,omitempty"`
}

// ForJSON returns m without a date that JSON cannot express, such as one in the year 10000.
func (m Message) ForJSON() Message {
	_, err := m.Received.MarshalText()
	if err != nil {
		m.Received = time.Time{}
	}
	return m
}

// ID returns the ID of a Mail. key must tell the message from others that have or had its UID.
func ID(key string, uid imap.UID) string {
	sum := sha256.Sum256(fmt.Append(nil, key, " ", uint32(uid)))
	return hex.EncodeToString(sum[:16])
}

// emailID returns Message.EmailID, in the form that FETCH has.
func emailID(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return "M" + hex.EncodeToString(id[:])
}

// A Status is news about the watch of an account on a backend.
type Status struct {
	ID   string
	Time time.Time
	Kind StatusKind
	Origin
	Error string // for WatchFailed only
}

// A StatusKind is the kind of a Status. Queued events and webhook payloads contain its values.
type StatusKind string

// The kinds of Status.
const (
	WatchStarted StatusKind = "watch.started" // for the first time, or after a failure
	WatchFailed  StatusKind = "watch.failed"
	WatchReset   StatusKind = "watch.reset" // the UIDs of a mailbox have become invalid
)
