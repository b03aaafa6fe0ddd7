package upstream

import (
	"context"
	"math"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// Quota is that of mailstore.Quotas. If several limits apply to INBOX, it returns the limit with
// the least room. Without quota on the server there is no limit.
func (s *Store) Quota(ctx context.Context, account mailbox.AccountID) (mailbox.Quota, error) {
	const op = "read quota"
	roots, err := s.quotaRoots(ctx, op, account, mailbox.Inbox)
	if err != nil {
		return mailbox.Quota{}, err
	}
	q := mailbox.Quota{Account: account, Limits: mailbox.Unlimited}
	for _, r := range roots {
		narrow(&q.Limits.Storage, &q.Usage.Storage, r.Limits.Storage, r.Usage.Storage)
		narrow(&q.Limits.Messages, &q.Usage.Messages, r.Limits.Messages, r.Usage.Messages)
		if r.Limits.Mailboxes > 0 && q.Limits.Mailboxes <= 0 {
			q.Limits.Mailboxes = -1
		}
		narrow(&q.Limits.Mailboxes, &q.Usage.Mailboxes, max(r.Limits.Mailboxes, -1), r.Usage.Mailboxes)
	}
	q.Limits = q.Limits.Normal()
	return q, nil
}

// quotaRoots asks the server for the roots of a mailbox. A server without quota has none.
func (s *Store) quotaRoots(
	ctx context.Context,
	op string,
	account mailbox.AccountID,
	box string,
) (list []mailbox.SharedQuota, err error) {
	sess := s.session(ctx, account)
	if sess == nil {
		return nil, s.noUser(ctx)
	}
	if !sess.can(imap.CapQuota) {
		return nil, nil
	}
	var answer imapclient.Quota
	if err := sess.Run(ctx, connpool.Need{}, func(c *imapclient.Conn) error {
		answer = imapclient.Quota{Mailbox: box}
		err := c.Do(ctx, &answer)
		if imapclient.Transient(err) {
			return err
		}
		return imapclient.IgnoreRefusal(err)
	}); err != nil {
		return nil, Fault(op, err, false)
	}
	for _, root := range answer.Roots {
		q := mailbox.SharedQuota{Name: root.Name, Limits: mailbox.Unlimited}
		for _, r := range root.Resources {
			switch r.Name {
			case "STORAGE":
				const unit = 1024 // octets (RFC 9208 §5.1)
				q.Limits.Storage, q.Usage.Storage = times(r.Limit, unit), times(r.Usage, unit)
			case "MESSAGE":
				q.Limits.Messages, q.Usage.Messages = r.Limit, r.Usage
			case "MAILBOX":
				q.Limits.Mailboxes, q.Usage.Mailboxes = r.Limit, r.Usage
			}
		}
		list = append(list, q)
	}
	return list, nil
}

// narrow replaces a limit if the new one leaves less room.
func narrow(limit, usage *int64, l, u int64) {
	if l >= 0 && (*limit < 0 || l-u < *limit-*usage) {
		*limit, *usage = l, u
	}
}

// times multiplies two non-negative numbers, and returns at most math.MaxInt64.
func times(n, unit int64) int64 {
	if n > math.MaxInt64/unit {
		return math.MaxInt64
	}
	return n * unit
}
