package webhook

import (
	"context"
	"encoding/json"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Message describes a message that was added to a mailbox. docs/guides/events.md lists its fields.
type Message newmail.Message

// Upstreams read mail on other servers.
type Upstreams interface {
	// Watched reports whether a watch reports the new messages of e. The mailbox's name may be unknown.
	Watched(ctx context.Context, user, name string, e mailbox.Event) (bool, error)
	// Describe returns the readable messages among uids, which e has added to an open account.
	Describe(ctx context.Context, e mailbox.Event, box mailstore.Info, uids imap.UIDSet) (map[imap.UID]Message, error)
}

// upstreamProducer makes a newmail.Producer of Upstreams.
type upstreamProducer struct{ Upstreams }

func (p upstreamProducer) Describe(
	ctx context.Context,
	e mailbox.Event,
	box mailstore.Info,
	uids imap.UIDSet,
) (map[imap.UID]newmail.Message, error) {
	found, err := p.Upstreams.Describe(ctx, e, box, uids)
	converted := make(map[imap.UID]newmail.Message, len(found))
	for uid, m := range found {
		converted[uid] = newmail.Message(m)
	}
	return converted, err
}

// SetProducer names the producer for backends. It takes the place of the field Upstreams, and must
// be called before the first event is read.
func (n *Names) SetProducer(p newmail.Producer) { n.producer = p }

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
	out.ID = r.Status.ID
	out.Time = r.Status.Time
	out.Kind = string(r.Status.Kind)
	out.Error = r.Status.Error
	return out
}

func originEvent(o newmail.Origin) Event {
	box := o.Mailbox
	out := Event{
		Version:     Version,
		User:        o.User,
		AccountID:   o.Account.String(),
		Mailbox:     box.Name,
		UIDValidity: box.UIDValidity,
		SpecialUse:  box.SpecialUse,
	}
	if !box.ID.IsZero() {
		out.MailboxID = box.ID.String()
	}
	return out
}

// setMessage makes e an event about one new message.
func (e *Event) setMessage(m newmail.Message, flags mailbox.Flags) {
	added := mailbox.FlagChange{UIDs: uidset.Of(imap.UID(m.UID)), Flags: flags}
	e.Kind, e.Message = KindMessages, new(Message(m.ForJSON()))
	e.Added, e.Flags, e.Expunged = added.UIDs.String(), []Flags{flagsOf(added)}, ""
}

// MessageEvent returns the event about one new message. Its ID is derived from key and the UID.
func MessageEvent(e Event, key string, m Message, flags mailbox.Flags) Event {
	e.ID = newmail.ID(key, imap.UID(m.UID))
	e.setMessage(newmail.Message(m), flags)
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
	producer := n.producer
	if producer == nil && n.Upstreams != nil {
		producer = upstreamProducer{n.Upstreams}
	}
	return &newmail.Reader{Store: n.store, Names: n, Upstreams: producer}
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
