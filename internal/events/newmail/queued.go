package newmail

import (
	"encoding/json"
	"strconv"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A Report is a finding of a watch. Exactly one field is set.
type Report struct {
	Mail   *Mail
	Status *Status
}

// A record is a Report in the feed, as mailbox.Event.Report. Nodes of earlier versions send records
// to webhooks as they are, so the format is that of version 1 of the payload, and is permanent.
type record struct {
	Version     int                `json:"version"`
	ID          string             `json:"id"`
	Time        time.Time          `json:"time"`
	Kind        string             `json:"kind"`
	User        string             `json:"user,omitempty"`
	AccountID   string             `json:"account_id"`
	Mailbox     string             `json:"mailbox,omitempty"`
	MailboxID   string             `json:"mailbox_id,omitempty"`
	UIDValidity uint32             `json:"uidvalidity,omitempty"`
	Added       string             `json:"added,omitempty"`
	Flags       []recordFlags      `json:"flags,omitempty"`
	Counts      *recordCounts      `json:"counts,omitempty"`
	Message     *Message           `json:"message,omitempty"`
	SpecialUse  []imap.MailboxAttr `json:"special_use,omitempty"`
	Error       string             `json:"error,omitempty"`
}

type recordFlags struct {
	UIDs  string      `json:"uids"`
	Flags []imap.Flag `json:"flags"`
}

type recordCounts struct {
	Messages uint32   `json:"messages"`
	Unseen   uint32   `json:"unseen"`
	Size     int64    `json:"size"`
	UIDNext  imap.UID `json:"uidnext"`
}

const (
	recordVersion = 1
	mailKind      = "messages"
)

// Encode returns the event that queues r in the feed.
func (r Report) Encode() mailbox.Event {
	var rec record
	var origin Origin
	if r.Mail != nil {
		rec, origin = mailRecord(r.Mail), r.Mail.Origin
	} else {
		rec, origin = statusRecord(r.Status), r.Status.Origin
	}
	rec.Version = recordVersion
	rec.User = origin.User
	rec.AccountID = origin.Account.String()
	box := origin.Mailbox
	rec.Mailbox = box.Name
	rec.UIDValidity = box.UIDValidity
	rec.SpecialUse = box.SpecialUse
	if !box.ID.IsZero() {
		rec.MailboxID = box.ID.String()
	}
	text, _ := json.Marshal(rec) // fails only for dates that ForJSON has removed
	return mailbox.Event{
		Kind:    mailbox.EventWatched,
		Account: origin.Account,
		Mailbox: box.ID,
		Name:    box.Name,
		Report:  string(text),
	}
}

func mailRecord(m *Mail) record {
	uid := strconv.FormatUint(uint64(m.Message.UID), 10)
	flags := append([]imap.Flag{}, m.Flags.List()...) // [] rather than null
	rec := record{
		ID:      m.ID,
		Time:    m.Time,
		Kind:    mailKind,
		Added:   uid,
		Flags:   []recordFlags{{UIDs: uid, Flags: flags}},
		Message: new(m.Message.ForJSON()),
	}
	if c := m.Counts; c != nil {
		rec.Counts = &recordCounts{Messages: c.Messages, Unseen: c.Unseen, Size: c.Size, UIDNext: c.UIDNext}
	}
	return rec
}

func statusRecord(s *Status) record {
	return record{ID: s.ID, Time: s.Time, Kind: string(s.Kind), Error: s.Error}
}

// Decode returns the Report that e has queued. ok is false if e has none, or a damaged one.
func Decode(e mailbox.Event) (r Report, ok bool) {
	if e.Kind != mailbox.EventWatched {
		return Report{}, false
	}
	var rec record
	err := json.Unmarshal([]byte(e.Report), &rec)
	if err != nil || rec.Kind == "" {
		return Report{}, false
	}
	box := Mailbox{ID: e.Mailbox, Name: rec.Mailbox, UIDValidity: rec.UIDValidity, SpecialUse: rec.SpecialUse}
	origin := Origin{User: rec.User, Account: e.Account, Mailbox: box}
	if rec.Message == nil {
		status := &Status{ID: rec.ID, Time: rec.Time, Kind: StatusKind(rec.Kind), Origin: origin, Error: rec.Error}
		return Report{Status: status}, true
	}
	mail := &Mail{ID: rec.ID, Time: rec.Time, Origin: origin, Message: *rec.Message}
	if len(rec.Flags) > 0 {
		mail.Flags = mailbox.NewFlags(rec.Flags[0].Flags...)
	}
	if c := rec.Counts; c != nil {
		mail.Counts = &mailbox.Counts{Messages: c.Messages, Unseen: c.Unseen, Size: c.Size, UIDNext: c.UIDNext}
	}
	return Report{Mail: mail}, true
}
