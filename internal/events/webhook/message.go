package webhook

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// A Message describes a message that was added to a mailbox. docs/guides/events.md lists its fields.
type Message newmail.Message

// SetProducer names the producer for backends. If there are any, it must be called before
// the first event is read.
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

// Reader returns a reader of new mail that uses these names. SetProducer must be called before.
func (n *Names) Reader() *newmail.Reader {
	return &newmail.Reader{Store: n.store, Names: n, Upstreams: n.producer}
}
