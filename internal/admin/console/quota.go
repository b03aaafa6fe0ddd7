package console

import (
	"fmt"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

// seenQuota identifies the quota that the administrator sees on the page.
func seenQuota(q mailbox.Quota) string { return fmt.Sprint(q.Limits, q.Own) }

// checkQuotaAsSeen returns an error if somebody has changed the quota to q since the administrator has
// loaded the page.
func (v *request) checkQuotaAsSeen(q mailbox.Quota) error {
	if v.field("seen") == seenQuota(q) {
		return nil
	}
	text := "somebody has changed the quota meanwhile: now it is " + describe(q.Limits) + "; please set it again if that is wrong"
	return refuse(mailbox.InUse, text)
}

// limits returns the quota in the form. Limits on mailboxes stay as they are.
func (v *request) limits() (mailbox.QuotaLimits, error) {
	l, err := quota.ParseLimits(v.field("storage"), "")
	if err != nil {
		return l, inField("storage", err)
	}
	l, err = quota.ParseLimits(v.field("storage"), v.field("messages"))
	if err != nil {
		return l, inField("messages", err)
	}
	q, err := do(v, admin.GetQuota{User: v.field("user")})
	l.Mailboxes = q.Limits.Mailboxes
	if err != nil || l == q.Limits {
		return l, err
	}
	return l, v.checkQuotaAsSeen(q)
}

// describe returns limits in words.
func describe(l mailbox.QuotaLimits) string {
	storage, messages := "any size", "any number of messages"
	if l.Storage >= 0 {
		storage = size(l.Storage)
	}
	if l.Messages >= 0 {
		messages = plural(int(l.Messages), "message")
	}
	return storage + " and " + messages
}
