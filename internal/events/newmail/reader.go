package newmail

import (
	"cmp"
	"context"
	"fmt"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Producer describes the new messages of one kind of store.
type Producer interface {
	// Watched reports whether a watch queues the new messages of e as events of their own. The
	// mailbox's name may be unknown.
	Watched(ctx context.Context, user, name string, e mailbox.Event) (bool, error)
	// Describe returns the messages among uids, which e has added. It leaves out those that are
	// gone or damaged. After an error the caller tries again later.
	Describe(ctx context.Context, e mailbox.Event, box mailstore.Info, uids imap.UIDSet) (Messages, error)
}

// Messages has the descriptions of messages of one mailbox.
type Messages = map[imap.UID]Message

// Names finds the current names for the IDs in events. An unknown ID is no error: its name is empty.
type Names interface {
	UserName(ctx context.Context, account mailbox.AccountID) (string, error)
	Mailbox(ctx context.Context, account mailbox.AccountID, id mailbox.ID) (Mailbox, error)
}

// A Reader turns the events of the feed into Mails. Any number of goroutines may use it.
type Reader struct {
	Store     Store
	Names     Names
	Upstreams Producer // nil if all accounts are local
	// Deleted also describes messages that have been deleted since, while the built-in store keeps them.
	Deleted bool
}

// describeBatch is the number of messages that are read at a time.
const describeBatch = 50

// OnUpstream reports whether e concerns an account on a backend.
func (r *Reader) OnUpstream(e mailbox.Event) bool {
	return e.Kind == mailbox.EventWatched || r.Store.Traits(e.Account, nil).OnUpstream()
}

func (r *Reader) producer(e mailbox.Event) Producer {
	if r.Upstreams != nil && r.OnUpstream(e) {
		return r.Upstreams
	}
	return local{r.Store, r.Deleted}
}

// Origin returns the user and the mailbox of any event, without reading a message.
func (r *Reader) Origin(ctx context.Context, e mailbox.Event) (Origin, error) {
	report, queued := Decode(e)
	switch {
	case queued && report.Mail != nil:
		return report.Mail.Origin, nil
	case queued:
		return report.Status.Origin, nil
	}
	user, err := r.Names.UserName(ctx, e.Account)
	if err != nil {
		return Origin{}, err
	}
	origin := Origin{User: user, Account: e.Account}
	if e.Mailbox.IsZero() {
		return origin, nil
	}
	origin.Mailbox, err = r.Names.Mailbox(ctx, e.Account, e.Mailbox)
	return origin, err
}

// Arrivals returns the Mails of e that have arrived, as opposed to moved or appended ones.
func (r *Reader) Arrivals(ctx context.Context, e mailbox.Event) ([]Mail, error) {
	var arrived []Mail
	err := r.EachArrival(ctx, e, func(m Mail) error {
		arrived = append(arrived, m)
		return nil
	})
	return arrived, err
}

// EachArrival is Each for the Mails that have arrived.
func (r *Reader) EachArrival(ctx context.Context, e mailbox.Event, consume func(Mail) error) error {
	if e.Change != nil && !e.Change.Delivered && !r.OnUpstream(e) {
		return nil // saves reading the messages of a large import or move
	}
	return r.Each(ctx, e, func(m Mail) error {
		if !m.Message.Arrived {
			return nil
		}
		return consume(m)
	})
}

// Each calls consume for each message that e has added, in the order of their UIDs. It stops at the
// first error. Of all events in the feed, only one yields a given message.
func (r *Reader) Each(ctx context.Context, e mailbox.Event, consume func(Mail) error) error {
	report, _ := Decode(e)
	if report.Mail != nil {
		return consume(*report.Mail)
	}
	if e.Change == nil || len(e.Change.Added) == 0 {
		return nil
	}
	origin, err := r.Origin(ctx, e)
	if err != nil {
		return err
	}
	producer := r.producer(e)
	watched, err := producer.Watched(ctx, origin.User, origin.Mailbox.Name, e)
	if err != nil || watched {
		return err
	}
	box := mailstore.Info{Name: origin.Mailbox.Name, UIDValidity: origin.Mailbox.UIDValidity}
	for uids := range uidset.Chunks(e.Change.Added, describeBatch) {
		found, err := producer.Describe(ctx, e, box, uids)
		if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
			return fmt.Errorf("describe new messages: %w", err)
		}
		for _, uid := range uidset.List(uids) {
			m, ok := found[uid]
			if !ok {
				m = Message{UID: uint32(uid), Arrived: e.Change.Delivered, Missing: true}
				m.EmailID = emailID(e.Change.EmailID)
			}
			err := consume(mailOfChange(e, origin, m))
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// mailOfChange returns the Mail for one of the messages that e has added.
func mailOfChange(e mailbox.Event, origin Origin, m Message) Mail {
	c, uid := e.Change, imap.UID(m.UID)
	origin.Mailbox.Name = cmp.Or(origin.Mailbox.Name, e.Name)
	mail := Mail{
		ID:      ID(changeform.ID(e), uid),
		Time:    e.At.UTC(),
		Origin:  origin,
		Message: m,
		Counts:  &c.Counts,
		Since:   c.Prev,
		ModSeq:  c.ModSeq,
	}
	for _, f := range c.Flags {
		if f.User.IsZero() && f.UIDs.Contains(uid) { // otherwise a private \Seen
			mail.Flags = f.Flags
		}
	}
	return mail
}

// A Store has the parts of a store that a Reader uses.
type Store interface {
	mailstore.Mail
	mailstore.Sessions
}
