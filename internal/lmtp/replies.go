package lmtp

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/filters/autoreply"
	"github.com/starling-mail/starling/internal/filters/mta"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// This file sends vacation replies and notifications. They have an empty sender, so that they cause no bounces
// (RFC 3834 §3.3), and their failures defer no mail.

// minReplyInterval is the shortest time between two replies to one sender. It ends a dialogue with a program
// even if a script has ":seconds 0", or takes its handle from the mail.
const minReplyInterval = 10 * time.Minute

var errAnswered = errors.New("the sender has had a reply")

func (d *delivery) sendVacation(ctx context.Context, v *sieve.Vacation) {
	err := d.tryVacation(ctx, v)
	if err != nil {
		d.log(levelOfUnsent(err)).Err(err).Func(rule(v.Origin)).Msg("no vacation reply")
		return
	}
	d.log(zerolog.InfoLevel).Str("to", d.mail.trace.from).Func(rule(v.Origin)).Msg("vacation reply sent")
}

// levelOfUnsent tells failures from mail that is not due a reply.
func levelOfUnsent(reason error) zerolog.Level {
	if _, hasFailed := errors.AsType[*mta.Error](reason); hasFailed {
		return zerolog.WarnLevel
	}
	return zerolog.InfoLevel
}

func (d *delivery) tryVacation(ctx context.Context, v *sieve.Vacation) error {
	text, err := d.vacationReply(ctx, v)
	if err != nil {
		return err
	}
	waiting, stopWaiting := d.mtaContext(ctx)
	defer stopWaiting()
	tx := d.beginAutomatic(waiting, []string{d.mail.trace.forwardedSender()}, text)
	defer tx.Close()
	if len(tx.Refused) > 0 {
		return tx.Refused[0].Err // nothing is claimed, so the sender's next mail gets the reply
	}
	claims := d.vacationClaims(v)
	for _, claim := range claims {
		claimed, err := d.history().Claim(ctx, d.to.User.Account, claim)
		if err != nil {
			return err
		}
		if !claimed {
			return errAnswered
		}
	}
	failure := tx.Send(waiting, bytes.NewReader(text))
	if failure == nil {
		return nil
	}
	err = failure
	if failure.Deferred() {
		for _, claim := range claims {
			err = errors.Join(err, d.history().Forget(ctx, d.to.User.Account, claim.Key))
		}
	}
	return err
}

// vacationClaims returns the keys that prevent further replies. The first is the same for all handles.
func (d *delivery) vacationClaims(v *sieve.Vacation) []sieve.Seen {
	anyReply := sieve.Seen{Key: filters.Key("reply", strings.ToLower(d.mail.trace.from)), For: minReplyInterval}
	return []sieve.Seen{anyReply, v.Seen}
}

// vacationReply returns the reply, or the reason why none is due.
func (d *delivery) vacationReply(ctx context.Context, v *sieve.Vacation) ([]byte, error) {
	arrived, err := d.describe(ctx)
	if err != nil {
		return nil, err
	}
	sender := autoreply.UnknownSender(arrived, v)
	if sender != "" && d.mayBeForeignAlias(ctx, sender) {
		arrived.ForeignAlias = sender
	}
	text, err := autoreply.Vacation(arrived, v)
	if err != nil {
		return nil, err
	}
	for _, claim := range d.vacationClaims(v) {
		isAnswered, err := d.history().Has(ctx, d.to.User.Account, claim.Key)
		if err != nil {
			return nil, err
		}
		if isAnswered {
			return nil, errAnswered
		}
	}
	return text, nil
}

// mayBeForeignAlias reports whether an address may be an alias of the recipient that only the MTA knows. It must be in
// a domain of the recipient, and nobody else's. In doubt it is not.
func (d *delivery) mayBeForeignAlias(ctx context.Context, address string) bool {
	user, err := d.srv.o.Store.User(ctx, d.to.User.Name)
	if err != nil {
		return false
	}
	_, domain := splitAddress(address)
	sharesDomain := func(name string) bool {
		_, own := splitAddress(name)
		return strings.EqualFold(own, domain)
	}
	if !slices.ContainsFunc(slices.Concat([]string{user.Name, d.to.address}, user.Aliases), sharesDomain) {
		return false
	}
	forms, err := d.srv.o.Names.Recipients(address)
	if err != nil {
		return false
	}
	return !slices.ContainsFunc(forms, func(form auth.Recipient) bool { return d.mayBeOtherUser(ctx, form.Name) })
}

// mayBeOtherUser reports whether the store, a backend or a login source may have a name for somebody else than the
// recipient, who lacks it in the store.
func (d *delivery) mayBeOtherUser(ctx context.Context, name string) bool {
	err := d.srv.o.Store.CheckStored(ctx, name)
	if mailbox.KindOf(err) != mailbox.NonExistent {
		return true
	}
	if d.srv.o.Filters.SourceAccount == nil {
		return false
	}
	account, err := d.srv.o.Filters.SourceAccount(ctx, name)
	if err != nil {
		return mailbox.KindOf(err) != mailbox.NonExistent
	}
	return account != d.to.User.Name
}

func (d *delivery) sendNotification(ctx context.Context, n sieve.Notification) {
	to := slices.Concat(n.To, n.Cc)
	logUnsent := func(reason error, to ...string) {
		d.log(levelOfUnsent(reason)).Err(reason).Strs("to", to).Msg("no notification")
	}
	text, err := d.notification(ctx, n)
	if err != nil {
		logUnsent(err, to...)
		return
	}
	waiting, stopWaiting := d.mtaContext(ctx)
	defer stopWaiting()
	tx := d.beginAutomatic(waiting, to, text)
	defer tx.Close()
	for _, refusal := range tx.Refused {
		logUnsent(refusal.Err, refusal.To)
	}
	if len(tx.Accepted) == 0 {
		return
	}
	failure := tx.Send(waiting, bytes.NewReader(text))
	if failure != nil {
		logUnsent(failure, tx.Accepted...)
		return
	}
	d.log(zerolog.InfoLevel).Strs("to", tx.Accepted).Func(rule(n.Origin)).Msg("notification sent")
}

// notification returns the text of a notification, or the reason why none is due.
func (d *delivery) notification(ctx context.Context, n sieve.Notification) ([]byte, error) {
	arrived, err := d.describe(ctx)
	if err != nil {
		return nil, err
	}
	return autoreply.Notification(arrived, n)
}

func (d *delivery) beginAutomatic(ctx context.Context, to []string, text []byte) *mta.Transaction {
	header := text[:max(headerSize(text), 0)]
	hasUTF8 := slices.ContainsFunc(header, func(b byte) bool { return b >= 0x80 })
	return d.srv.o.Filters.MTA.Begin(ctx, &d.mail.mtaTime, mta.Envelope{To: to, UTF8: hasUTF8, User: d.to.User.Name})
}

// describe returns the mail with the addresses of its recipient. A catch-all is none of them, since it would
// answer each guess of a spammer.
func (d *delivery) describe(ctx context.Context) (autoreply.Delivery, error) {
	user, err := d.srv.o.Store.User(ctx, d.to.User.Name)
	if err != nil {
		return autoreply.Delivery{}, err
	}
	// A source of users may know further aliases, and names may lack the domain.
	names := slices.Concat([]string{user.Name}, user.Aliases, []string{d.to.name})
	_, domain := splitAddress(d.to.address)
	if domain == "" {
		domain = "@" + d.srv.o.Hostname
	}
	var own []string
	for _, name := range names {
		switch {
		case strings.HasPrefix(name, "*@"):
		case strings.Contains(name, "@"):
			own = append(own, name)
		default:
			own = append(own, name+domain)
		}
	}
	isCatchAll := strings.HasPrefix(d.to.name, "*@")
	if !isCatchAll && strings.Contains(d.to.address, "@") {
		own = append(own, d.to.address) // it may spell the domain differently
	}
	if len(own) == 0 {
		return autoreply.Delivery{}, errors.New("the user has no address")
	}
	return autoreply.Delivery{
		Header:     d.mail.header,
		Sender:     d.mail.trace.from,
		Own:        own,
		Separators: d.srv.o.Filters.Separators,
		Hostname:   token(d.srv.o.Hostname),
		Now:        time.Now(),
	}, nil
}
