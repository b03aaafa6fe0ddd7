package lmtp

import (
	"context"
	"errors"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// discardShare is the divisor of an account's limit for deleted mail, up to which discarded mail is kept. So a
// flood cannot displace the mail that the user has deleted.
const discardShare = 10

var (
	errMuchDeleted = errors.New("the account has much deleted mail already")
	errNearQuota   = errors.New("the mail would cause a quota warning")
)

// discard ends a mail that a filter has discarded. If that was the user's script, the mail can be restored. The
// user has not wanted it, so a failure defers nothing.
func (d *delivery) discard(ctx context.Context, by sieve.Origin) {
	isKept := by.Source == sieve.UserScript && d.srv.o.Filters.QuotaPolicy != nil
	var err error
	if isKept {
		err = d.keepAsDeleted(ctx, by)
	}
	d.log(zerolog.InfoLevel).Err(err).Func(rule(by)).Bool("restorable", isKept && err == nil).Msg("mail discarded by a filter")
}

// keepAsDeleted puts the mail into the trash, and expunges it there. So neither phones nor POP3 notice it, and
// a restore of INBOX does not bring it back.
func (d *delivery) keepAsDeleted(ctx context.Context, by sieve.Origin) error {
	err := d.checkRoomToKeep(ctx)
	if err != nil {
		return err
	}
	trash, err := d.destination(ctx, sieve.Copy{Use: string(imap.MailboxAttrTrash), Mailbox: "Trash", Create: true})
	if err != nil {
		return err
	}
	draft, err := d.receive(ctx)
	if err != nil {
		return err
	}
	incoming := mailstore.Incoming{Draft: draft, Flags: mailbox.NewFlags(imap.FlagSeen, imap.FlagDeleted), Delivery: true}
	appended, err := d.srv.o.Store.Append(ctx, trash.box.ID, []mailstore.Incoming{incoming})
	if err != nil {
		return err
	}
	_, err = d.srv.o.Filters.Store.Expunge(mailstore.WithActor(ctx, by.String()), trash.box.ID, appended.New())
	return err
}

// checkRoomToKeep returns an error unless the mail can pass through the trash without harm.
func (d *delivery) checkRoomToKeep(ctx context.Context) error {
	store, account := d.srv.o.Filters.Store, d.to.User.Account
	policy := d.srv.o.Filters.QuotaPolicy()
	own, shared, err := store.AllQuotas(ctx, account)
	if err != nil {
		return err
	}
	kept, err := mailstore.KeptUsage(ctx, store, account)
	if err != nil {
		return err
	}
	if kept.Storage >= max(own.Limits.Storage, policy.MinKept)/discardShare {
		return errMuchDeleted
	}

	quotas := []mailbox.Quota{own}
	for _, q := range shared {
		quotas = append(quotas, mailbox.Quota{Limits: q.Limits, Usage: q.Usage})
	}
	mail := mailbox.QuotaUsage{Storage: int64(len(d.ownHeader)) + d.mail.spool.Size(), Messages: 1}
	for _, before := range quotas {
		after := mailbox.Quota{Limits: before.Limits, Usage: before.Usage.Add(mail)}
		if len(semantics.Warnings(before, after, policy.Warnings)) > 0 {
			return errNearQuota
		}
	}
	return nil
}
