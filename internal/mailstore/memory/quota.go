package memory

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

func (w *World) policy() (p mailbox.QuotaPolicy) {
	if w.o.QuotaPolicy != nil {
		p = w.o.QuotaPolicy()
	}
	return p
}

// limits returns the limits that apply to an account.
func (a *account) limits(w *World) mailbox.QuotaLimits {
	if a.ownLimits != nil {
		return *a.ownLimits
	}
	if each := a.domainLimits(w); each != nil {
		return *each
	}
	return w.o.DefaultQuota()
}

// domainLimits returns the limits for each user of the account's domain, or nil if there are none.
func (a *account) domainLimits(w *World) *mailbox.QuotaLimits {
	if q := w.shared[mailbox.DomainQuota(a.user.Name)]; q != nil {
		return q.each
	}
	return nil
}

// used returns the account's usage, including the number of mailboxes.
func (a *account) used() mailbox.QuotaUsage {
	return a.usage.Add(mailbox.QuotaUsage{Mailboxes: int64(len(a.boxes))})
}

// fits returns an error of kind OverQuota if the account has no room for the additional usage.
func (a *account) fits(t *tx, add mailbox.QuotaUsage) error { return a.fitsIn(t, add, nil) }

// fits returns an error of kind OverQuota if the account has no room for the additional usage in
// the mailbox b. There may be more room in the trash.
func (b *box) fits(t *tx, add mailbox.QuotaUsage) error { return b.owner.fitsIn(t, add, b.SpecialUse) }

func (a *account) fitsIn(t *tx, add mailbox.QuotaUsage, use []imap.MailboxAttr) error {
	if !semantics.Room(t.w.policy(), a.limits(t.w), a.used(), use, t.delivery).Fits(a.used(), add) {
		return refuse(mailbox.OverQuota, t.op, "")
	}
	return a.fitsShared(t, add)
}

// charge adds messages and keywords to the account's usage.
func (a *account) charge(add mailbox.QuotaUsage) { a.usage = a.usage.Add(add) }

// warn emits a warning for each threshold that an account has reached in this write.
func (t *tx) warn() {
	thresholds := t.w.policy().Warnings
	for _, e := range t.events { // each change of the usage comes with an event
		a := t.w.accounts[e.Account]
		if a == nil {
			continue
		}
		now := mailbox.Quota{Limits: a.limits(t.w), Usage: a.used()}
		for _, w := range semantics.Warnings(a.committed, now, thresholds) {
			t.emit(mailbox.Event{Kind: mailbox.EventQuotaWarning, Account: e.Account, Warning: w})
		}
		a.committed = now
		t.warnShared(a, thresholds)
	}
}

// Quota implements mailstore.Quotas.
func (s *Store) Quota(ctx context.Context, id mailbox.AccountID) (q mailbox.Quota, err error) {
	err = s.readAccount(ctx, "Quota", id, func(w *World, a *account) error {
		q = mailbox.Quota{Account: id, Limits: a.limits(w), Own: a.ownLimits != nil, Usage: a.used()}
		q.Domain = !q.Own && a.domainLimits(w) != nil
		return nil
	})
	return q, err
}

// AllQuotas implements mailstore.Quotas.
func (s *Store) AllQuotas(ctx context.Context, id mailbox.AccountID) (own mailbox.Quota, shared []mailbox.SharedQuota, err error) {
	if own, err = s.Quota(ctx, id); err == nil {
		shared, err = s.sharedQuotasOf(ctx, id)
	}
	if own.Limits.Mailboxes <= 0 {
		own.Usage.Mailboxes = 0
	}
	return own, shared, err
}

// SetQuota implements mailstore.Quotas.
func (s *Store) SetQuota(ctx context.Context, id mailbox.AccountID, l *mailbox.QuotaLimits) error {
	return s.writeAccount(ctx, "SetQuota", id, func(t *tx, a *account) error {
		present := a.limits(t.w)
		a.ownLimits = nil
		if l != nil {
			own := l.Over(present).Normal()
			a.ownLimits = &own
		}
		t.emit(mailbox.Event{Kind: mailbox.EventQuotaChanged, Account: id})
		return nil
	})
}

// RecountQuota implements mailstore.Quotas.
func (s *Store) RecountQuota(ctx context.Context, id mailbox.AccountID, repair bool) (was, is mailbox.QuotaUsage, err error) {
	var boxes int64
	err = s.writeAccount(ctx, "RecountQuota", id, func(t *tx, a *account) error {
		was, boxes = a.usage, int64(len(a.boxes))
		for _, b := range a.boxes {
			is.Storage += semantics.KeywordStorage(b.keywords)
			for _, m := range b.messages {
				is.Storage += m.draft.Bytes
				is.Messages++
			}
		}
		if repair {
			a.usage = is
		}
		return nil
	})
	if err != nil {
		return mailbox.QuotaUsage{}, mailbox.QuotaUsage{}, err
	}
	was.Mailboxes, is.Mailboxes = boxes, boxes
	return was, is, nil
}
