package webhook

import (
	"context"
	"encoding/json"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/newmail"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
)

// A Message describes a message that was added to a mailbox. docs/guides/events.md lists its fields.
type Message = newmail.Message

// Upstreams describe the new messages on other servers.
type Upstreams = newmail.Producer

// MailEvent returns the payload for a new mail.
func MailEvent(m newmail.Mail) Event {
	out := originEvent(m.Origin)
	out.ID, out.Time = m.ID, m.Time
	out.Since, out.ModSeq = uint64(m.Since), uint64(m.ModSeq)
	if m.Counts != nil {
		out.Counts = countsOf(*m.Counts)
	}
	out.setMessage(m.Message, m.Flags)
	return out
}

// reportEvent returns the payload for the finding of a watch.
func reportEvent(r newmail.Report) Event {
	if r.Mail != nil {
		return MailEvent(*r.Mail)
	}
	out := originEvent(r.Status.Origin)
	out.ID, out.Time, out.Kind, out.Error = r.Status.ID, r.Status.Time, string(r.Status.Kind), r.Status.Error
	return out
}

func originEvent(o newmail.Origin) Event {
	box := o.Mailbox
	out := Event{Version: Version, User: o.User, AccountID: o.Account.String(), Mailbox: box.Name, UIDValidity: box.UIDValidity, SpecialUse: box.SpecialUse}
	if !box.ID.IsZero() {
		out.MailboxID = box.ID.String()
	}
	return out
}

// setMessage makes e an event about one new message.
func (e *Event) setMessage(m Message, flags mailbox.Flags) {
	added := mailbox.FlagChange{UIDs: uidset.Of(imap.UID(m.UID)), Flags: flags}
	e.Kind, e.Message = KindMessages, new(m.ForJSON())
	e.Added, e.Flags, e.Expunged = added.UIDs.String(), []Flags{flagsOf(added)}, ""
}

// MessageEvent returns the event about one new message. Its ID follows from the parameter key and
// the UID.
func MessageEvent(e Event, key string, m Message, flags mailbox.Flags) Event {
	e.ID = newmail.ID(key, imap.UID(m.UID))
	e.setMessage(m, flags)
	return e
}

// Report returns an event for the feed that makes Hooks send e, which describes a new message or the
// state of a watch.
func (e Event) Report(account mailbox.AccountID, box mailbox.ID) mailbox.Event {
	e.Version, e.AccountID = Version, account.String()
	if !box.IsZero() {
		e.MailboxID = box.String()
	}
	report, _ := json.Marshal(e) // fails only for times that MessageEvent has removed
	return mailbox.Event{Kind: mailbox.EventWatched, Account: account, Mailbox: box, Name: e.Mailbox, Report: string(report)}
}

// Reader returns a reader of new mail that uses these names. Upstreams must be set before.
func (n *Names) Reader() *newmail.Reader {
	return &newmail.Reader{Store: n.store, Names: n, Upstreams: n.Upstreams}
}

// NewMessages calls tell with an Event for each new message that e reports, or only for those that
// have arrived. It stops at the first error.
func (n *Names) NewMessages(ctx context.Context, e mailbox.Event, onlyArrived bool, tell func(Event) error) error {
	consume := func(m newmail.Mail) error { return tell(MailEvent(m)) }
	if onlyArrived {
		return n.Reader().EachArrival(ctx, e, consume)
	}
	return n.Reader().Each(ctx, e, consume)
}
