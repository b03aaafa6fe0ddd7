package webhook

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// Version is the version of the JSON format. Later versions of Starling may add fields and kinds of
// events without a new number. Only a change that could break receivers gets a new number.
const Version = 1

// An Event is the JSON form of an event. Fields without a value are left out. Sets of UIDs are
// written as in IMAP ("7,9:12"), ready for UID FETCH.
type Event struct {
	Version int       `json:"version"`
	ID      string    `json:"id"` // equal in every repeat of the event
	Time    time.Time `json:"time"`
	Kind    string    `json:"kind"`

	User      string `json:"user,omitempty"` // empty if the user was removed long ago
	AccountID string `json:"account_id"`

	Mailbox     string `json:"mailbox,omitempty"` // its current name; empty if it was deleted
	OldName     string `json:"old_name,omitempty"`
	MailboxID   string `json:"mailbox_id,omitempty"`
	UIDValidity uint32 `json:"uidvalidity,omitempty"`

	// These fields are for KindMessages only.
	Added    string  `json:"added,omitempty"`
	Flags    []Flags `json:"flags,omitempty"` // of the added messages too
	Expunged string  `json:"expunged,omitempty"`
	// Truncated means that there were too many messages to list. The receiver can ask the IMAP
	// server for the changes since the modseq Since.
	Truncated bool    `json:"truncated,omitempty"`
	Since     uint64  `json:"since,omitempty"` // HIGHESTMODSEQ before the change
	ModSeq    uint64  `json:"modseq,omitempty"`
	Counts    *Counts `json:"counts,omitempty"`

	Quota *Quota `json:"quota,omitempty"` // for account.quota_warning only

	Size int64 `json:"size,omitempty"` // of the message in bytes; for KindDelivery only

	// These fields describe a new message, for receivers that ask for this.
	Message    *Message           `json:"message,omitempty"`
	SpecialUse []imap.MailboxAttr `json:"special_use,omitempty"` // of the mailbox (RFC 6154)

	Error string `json:"error,omitempty"` // for KindWatchFailed only
}

// Flags are all flags that some messages have after the change.
type Flags struct {
	UIDs  string   `json:"uids"`
	Flags []string `json:"flags"`
}

// Counts are the figures of a mailbox after the change. Size is in bytes.
type Counts struct {
	Messages uint32 `json:"messages"`
	Unseen   uint32 `json:"unseen"`
	Size     int64  `json:"size"`
	UIDNext  uint32 `json:"uidnext"`
}

// A Quota is a limit whose usage has risen to a threshold.
type Quota struct {
	Root     string `json:"root,omitempty"` // name of a shared quota; empty: the account's own
	Resource string `json:"resource"`       // of RFC 9208 §5: STORAGE, MESSAGE or MAILBOX
	Percent  int    `json:"percent"`
	Usage    int64  `json:"usage"` // bytes for STORAGE, like Limit
	Limit    int64  `json:"limit"`
}

// KindMessages is the kind of events about messages of a mailbox.
const KindMessages = "messages"

// KindDelivery is the kind of events about mail that a proxy has passed on by LMTP. The same mail may
// also appear as KindAdded, so only Hooks that name this kind send it.
const KindDelivery = "delivery.accepted"

// kinds has the names of the kinds of events.
var kinds = map[mailbox.EventKind]string{
	mailbox.EventChanged:            KindMessages,
	mailbox.EventCreated:            "mailbox.created",
	mailbox.EventDeleted:            "mailbox.deleted",
	mailbox.EventRenamed:            "mailbox.renamed",
	mailbox.EventSubscribed:         "mailbox.subscribed",
	mailbox.EventUnsubscribed:       "mailbox.unsubscribed",
	mailbox.EventUIDValidityChanged: "mailbox.uidvalidity",
	mailbox.EventACLChanged:         "mailbox.rights",
	mailbox.EventMetadataChanged:    "mailbox.metadata",
	mailbox.EventQuotaChanged:       "account.quota",
	mailbox.EventCredentialsChanged: "account.credentials",
	mailbox.EventQuotaWarning:       "account.quota_warning",
	mailbox.EventDelivered:          KindDelivery,
}

// newEvent returns the JSON form of e without the names of the user and the mailbox.
func newEvent(e mailbox.Event) Event {
	report, queued := newmail.Decode(e)
	if queued {
		return reportEvent(report)
	}
	out := Event{
		Version:   Version,
		ID:        idOf(e),
		Time:      e.At.UTC(),
		Kind:      kinds[e.Kind],
		AccountID: e.Account.String(),
		Mailbox:   e.Name,
	}
	if !e.Mailbox.IsZero() {
		out.MailboxID = e.Mailbox.String()
	}
	switch e.Kind {
	case mailbox.EventRenamed:
		out.OldName = e.OldName
	case mailbox.EventCredentialsChanged:
		out.User = e.Name
		out.Mailbox = ""
		out.OldName = e.OldUserName()
	}
	if d, ok := newmail.DecodeDelivery(e); ok {
		out.ID = d.ID
		out.Time = d.Time
		out.User = d.User
		out.Size = d.Size
		out.Message = (*Message)(d.Message)
	}
	if w := e.Warning; w != nil {
		out.Quota = &Quota{Root: w.Root, Resource: w.Resource, Percent: w.Percent, Usage: w.Usage, Limit: w.Limit}
	}
	if c := e.Change; c != nil {
		out.Added, out.Expunged, out.Truncated = c.Added.String(), c.Expunged.String(), c.Truncated
		for _, f := range c.Flags {
			if f.User.IsZero() { // otherwise a private \Seen
				out.Flags = append(out.Flags, flagsOf(f))
			}
		}
		out.Since, out.ModSeq = uint64(c.Prev), uint64(c.ModSeq)
		if !changeform.LacksCounts(c) {
			out.Counts = countsOf(c.Counts)
		}
	}
	return out
}

func countsOf(c mailbox.Counts) *Counts {
	return &Counts{Messages: c.Messages, Unseen: c.Unseen, Size: c.Size, UIDNext: uint32(c.UIDNext)}
}

func flagsOf(f mailbox.FlagChange) Flags {
	list := make([]string, 0, 4) // [] rather than null
	for _, flag := range f.Flags.List() {
		list = append(list, string(flag))
	}
	return Flags{UIDs: f.UIDs.String(), Flags: list}
}

// idOf returns the ID of an event. Without a Change, it follows from the event's row in the feed.
func idOf(e mailbox.Event) string {
	if e.Change != nil {
		return changeID(e)
	}
	b := append([]byte{byte(e.Kind)}, e.Account[:]...)
	b = append(b, e.Mailbox[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Seq))
	b = binary.BigEndian.AppendUint64(b, uint64(e.At.UnixMicro()))
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:16])
}

// changeID returns the ID of an event with a Change. Nodes that watch a mailbox on a backend may reach
// the same ModSeq from different earlier ones. These events differ, so a receiver must keep them all.
func changeID(e mailbox.Event) string {
	id := changeform.ID(e)
	c := e.Change
	if c.Prev+1 == c.ModSeq {
		return id
	}
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte(id), uint64(c.Prev)))
	return hex.EncodeToString(sum[:16])
}

// effects lists the kinds by which a Hook can choose e. For a Change, these are the parts of
// KindMessages that the Change has.
func effects(e mailbox.Event) []string {
	c := e.Change
	report, queued := newmail.Decode(e)
	switch {
	case queued && report.Mail != nil:
		return []string{KindAdded}
	case queued:
		return []string{string(report.Status.Kind)}
	}
	if c == nil {
		if kind := kinds[e.Kind]; kind != "" {
			return []string{kind}
		}
		return nil // of a later version
	}
	var list []string
	// A Change without counts only says that a node has begun to follow a mailbox on a backend.
	if len(c.Added) > 0 || c.Truncated && !changeform.LacksCounts(c) {
		list = append(list, KindAdded)
	}
	if len(c.Expunged) > 0 || c.Truncated {
		list = append(list, KindExpunged)
	}
	ofOlder := func(f mailbox.FlagChange) bool { return f.User.IsZero() && len(uidset.Subtract(f.UIDs, c.Added)) > 0 }
	if c.Truncated || slices.ContainsFunc(c.Flags, ofOlder) {
		list = append(list, KindFlags)
	}
	return list
}

// Parts of KindMessages that a Hook can choose.
const (
	KindAdded    = "messages.added"
	KindFlags    = "messages.flags"
	KindExpunged = "messages.expunged"
)

// Kinds of the events about the watch of an account on a backend.
const (
	KindWatchStarted = "watch.started" // for the first time, or after a failure
	KindWatchFailed  = "watch.failed"
	KindWatchReset   = "watch.reset" // a mailbox has another UIDVALIDITY
)
