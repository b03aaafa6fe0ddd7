package console

import (
	"fmt"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

// A userQuota is the own quota of a user.
type userQuota struct {
	mailbox.Quota
	Reached []string // describes each limit without room, also of shared quotas
}

func (v *request) quotaOf(user string) (userQuota, error) {
	own, err := v.do(admin.GetQuota{User: user})
	if err != nil {
		return userQuota{}, err
	}
	q := userQuota{Quota: own, Reached: reachedLimits(own.Limits, own.Usage)}
	_, shared, err := v.o.Admin.Store.AllQuotas(v.r.Context(), own.Account)
	for _, root := range shared {
		for _, text := range reachedLimits(root.Limits, root.Usage) {
			q.Reached = append(q.Reached, root.Name+": "+text)
		}
	}
	return q, err
}

func reachedLimits(limits mailbox.QuotaLimits, usage mailbox.QuotaUsage) (list []string) {
	if !limits.Fits(usage, mailbox.QuotaUsage{Storage: 1}) {
		list = append(list, "limit of "+size(limits.Storage)+" reached")
	}
	if !limits.Fits(usage, mailbox.QuotaUsage{Messages: 1}) {
		list = append(list, "limit of "+plural(int(limits.Messages), "message")+" reached")
	}
	if !limits.Fits(usage, mailbox.QuotaUsage{Mailboxes: 1}) {
		list = append(list, "limit of "+plural(int(limits.Mailboxes), "folder")+" reached")
	}
	return list
}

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
	q, err := v.do(admin.GetQuota{User: v.field("user")})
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
