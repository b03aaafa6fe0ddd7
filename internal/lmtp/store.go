package lmtp

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// store appends at least one copy. After an error, none is stored, unless its kind is Unknown.
func (d *delivery) store(ctx context.Context, copies []sieve.Copy) error {
	draft, err := d.receive(ctx)
	if err != nil {
		return err
	}
	destinations, err := d.destinations(ctx, copies)
	if err != nil {
		return err
	}
	var filled []mailbox.ID
	for i, to := range destinations {
		if to.replaced != "" {
			d.log(zerolog.InfoLevel).Str("reason", to.replaced).Func(rule(to.origin)).Msg("a filter's mailbox is not used")
		}
		filled, err = d.storeCopy(ctx, draft, to, filled)
		if err != nil && i == 0 {
			return err
		}
		if err != nil { // the mail is safe, and another attempt would double it
			d.log(zerolog.WarnLevel).Err(err).Str("mailbox", to.box.Name).Msg("further copy not stored")
		}
	}
	return nil
}

// receive passes the message to the store.
func (d *delivery) receive(ctx context.Context) (mailstore.Draft, error) {
	m := d.mail
	r := io.MultiReader(strings.NewReader(d.ownHeader), m.spool.Reader())
	if m.several {
		r = mailstore.RecipientCopy{Reader: r, Own: len(d.ownHeader), Previous: m.previous}
	}
	draft, err := d.srv.o.Store.Receive(ctx, r, int64(len(d.ownHeader))+m.spool.Size())
	if kind := mailbox.KindOf(err); kind == mailbox.NonExistent || kind == mailbox.Cannot {
		// These kinds would refuse the address, of which Receive knows nothing.
		return nil, &mailbox.Error{Kind: mailbox.Unavailable, Op: "deliver", Err: err}
	}
	if err != nil {
		return nil, err
	}
	m.replace(draft)
	return draft, nil
}

// storeCopy appends one copy, or a plain one to INBOX if the destination would refuse each attempt. filled has
// the mailboxes that have a copy, before and after.
func (d *delivery) storeCopy(ctx context.Context, draft mailstore.Draft, to destination, filled []mailbox.ID) ([]mailbox.ID, error) {
	if slices.Contains(filled, to.box.ID) {
		return filled, nil
	}
	incoming := []mailstore.Incoming{{Draft: draft, Flags: to.flags, Delivery: true}}
	appended, err := d.srv.o.Store.Append(ctx, to.box.ID, incoming)
	if to.refuses(err) {
		d.log(zerolog.InfoLevel).Err(err).Str("mailbox", to.box.Name).Msg("mail goes to INBOX instead")
		inbox, err := d.srv.inbox(ctx, d.to)
		if err != nil {
			return filled, err
		}
		return d.storeCopy(ctx, draft, destination{box: inbox}, filled)
	}
	if err != nil {
		return filled, err
	}
	m := d.mail
	d.srv.o.Log.Info().Str("id", m.trace.id).Str("user", d.to.User.Name).Str("mailbox", to.box.Name).
		Str("uid", appended.Change.Added.String()).Int64("size", draft.Size()).Str("from", m.trace.from).
		Str("message_id", m.sentAs.messageID).Str("queue_id", m.sentAs.queueID).Func(rule(to.origin)).Msg("mail delivered")
	return append(filled, to.box.ID), nil
}

// refuses reports whether an error of Append concerns this mailbox or these flags, and not the recipient.
func (to destination) refuses(err error) bool {
	switch mailbox.KindOf(err) {
	case mailbox.NonExistent: // it has just been deleted
		return to.box.Name != mailbox.Inbox
	case mailbox.Limit, mailbox.Cannot, mailbox.OverQuota:
		return to.flags.Keywords != "" || to.isShared
	}
	return false
}
