package semantics

import (
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// OverShared returns the error of a change that a shared quota refuses.
func OverShared(op, name string) error {
	return &mailbox.Error{Kind: mailbox.OverQuota, Op: op, Text: "the users of " + name + " together are over quota"}
}

// Room returns the limits that apply to new messages of an account with the usage u. An account
// that has reached its limit can still copy mail to the trash, and a delivery may exceed the limit
// once.
func Room(p mailbox.QuotaPolicy, l mailbox.QuotaLimits, u mailbox.QuotaUsage, use []imap.MailboxAttr, delivery bool) mailbox.QuotaLimits {
	if delivery && u.Storage < l.Storage {
		l.Storage = plus(l.Storage, p.Grace)
	}
	if slices.Contains(use, imap.MailboxAttrTrash) {
		l.Storage, l.Messages = plus(l.Storage, p.Trash.Storage), plus(l.Messages, p.Trash.Messages)
	}
	return l
}

// plus returns a limit raised by n. A negative limit means no limit, and is returned unchanged.
func plus(limit, n int64) int64 {
	if limit < 0 || limit > math.MaxInt64-n {
		return limit
	}
	return limit + n
}

// resource is one of the resources that quotas limit.
type resource struct {
	name         string // RFC 9208 §5
	usage, limit int64  // a negative limit means no limit
}

func resources(l mailbox.QuotaLimits, u mailbox.QuotaUsage) [3]resource {
	boxes := l.Mailboxes
	if boxes <= 0 {
		boxes = -1
	}
	return [3]resource{{"STORAGE", u.Storage, l.Storage}, {"MESSAGE", u.Messages, l.Messages}, {"MAILBOX", u.Mailboxes, boxes}}
}

// reached returns the highest threshold that the usage has reached, or 0.
func (r resource) reached(thresholds []int) (percent int) {
	for _, p := range thresholds {
		if r.limit > 0 && r.usage >= threshold(r.limit, p) {
			percent = p
		}
	}
	return percent
}

// threshold returns the lowest usage that reaches the given percentage of a limit.
func threshold(limit int64, percent int) int64 {
	p := int64(percent)
	return limit/100*p + (limit%100*p+99)/100
}

// Warnings returns the warnings that are due after the usage or the limits of an account have
// changed. For each resource there is at most one warning: about the highest threshold that the
// change has reached.
func Warnings(was, now mailbox.Quota, thresholds []int) (list []*mailbox.QuotaWarning) {
	if len(thresholds) == 0 {
		return nil
	}
	before := resources(was.Limits, was.Usage)
	for i, r := range resources(now.Limits, now.Usage) {
		if p := r.reached(thresholds); p > before[i].reached(thresholds) {
			list = append(list, &mailbox.QuotaWarning{Resource: r.name, Percent: p, Usage: r.usage, Limit: r.limit})
		}
	}
	return list
}

// Calm returns the highest storage usage and the highest number of messages that an account with
// the usage u can reach without causing a warning or exceeding a limit.
func Calm(l mailbox.QuotaLimits, u mailbox.QuotaUsage, thresholds []int) (calm mailbox.QuotaUsage) {
	all := resources(l, u)
	return mailbox.QuotaUsage{Storage: all[0].calm(thresholds), Messages: all[1].calm(thresholds)}
}

func (r resource) calm(thresholds []int) (most int64) {
	if r.limit < 0 {
		return math.MaxInt64
	}
	most = r.limit
	for _, p := range thresholds {
		if at := threshold(r.limit, p); r.limit > 0 && r.usage < at {
			most = min(most, at-1)
		}
	}
	return most
}
