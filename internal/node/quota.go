package node

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

// quotaGroup is the durable group that sends quota warnings to users.
const quotaGroup = "quota-warnings"

// quotaGroups returns the durable group that sends a message to users whose usage reaches a
// threshold, or no group without a template. Only one node of the cluster sends the message.
func (n *Node) quotaGroups(c *config.Config) ([]durable.Group, error) {
	notice, err := quotaNotice(c)
	if notice == nil || err != nil {
		return nil, err
	}
	return []durable.Group{{
		Name: quotaGroup,
		Handle: func(ctx context.Context, d durable.Delivery) error {
			for _, e := range d.Events {
				if e.Kind != mailbox.EventQuotaWarning || e.Warning == nil {
					continue
				}
				if err := n.sendQuotaNotice(ctx, notice, e, d.Source); err != nil {
					return err
				}
			}
			return nil
		},
	}}, nil
}

// quotaNotice reads the template of the message, or returns nil if none is configured.
func quotaNotice(c *config.Config) (*quota.Notice, error) {
	if c.Quota.WarningMessage == "" {
		return nil, nil
	}
	text, err := textfile.Read(c.Quota.WarningMessage)
	if err != nil {
		return nil, fmt.Errorf("quota.warning_message: %w", err)
	}
	if !utf8.ValidString(text) {
		return nil, fmt.Errorf("quota.warning_message: %s is not in UTF-8: save it in this encoding", c.Quota.WarningMessage)
	}
	notice, err := quota.ParseNotice(text)
	return notice, atKey("quota.warning_message: "+c.Quota.WarningMessage, err)
}

func (n *Node) sendQuotaNotice(ctx context.Context, notice *quota.Notice, e mailbox.Event, source string) error {
	u, err := n.local.UserByAccount(ctx, e.Account)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return nil
	}
	if err != nil {
		return err
	}
	name := u.Name
	b, err := notice.Message(name, *e.Warning, time.Now(), fmt.Sprintf("%s%d", source, e.Seq))
	if err != nil {
		return err
	}
	err = n.lmtp.DeliverNotice(ctx, name, bytes.NewReader(b))
	switch mailbox.KindOf(err) {
	case mailbox.OverQuota, mailbox.NonExistent, mailbox.NoPerm: // the mailbox is full, or the user does not exist or is disabled
		n.log.Info().Err(err).Str("user", name).Msg("quota warning not delivered")
		return nil
	}
	return err
}

// accountFull reports whether the quotas of an account have no room for any further message.
func (n *storeStage) accountFull(ctx context.Context, account mailbox.AccountID) (bool, error) {
	smallest := mailbox.QuotaUsage{Storage: 1, Messages: 1}
	own, shared, err := n.local.AllQuotas(ctx, account)
	if err != nil {
		return false, err
	}
	full := func(q mailbox.SharedQuota) bool { return !q.Limits.Fits(q.Usage, smallest) }
	return !own.Limits.Fits(own.Usage, smallest) || slices.ContainsFunc(shared, full), nil
}

// defaultQuota returns the default limits in the current configuration.
func (b *base) defaultQuota() mailbox.QuotaLimits {
	q := b.config.Load().Quota
	return mailbox.QuotaLimits{
		Storage:   int64(q.DefaultStorage),
		Messages:  int64(q.DefaultMessages),
		Mailboxes: int64(q.DefaultMailboxes),
	}
}

// quotaPolicy returns the rules for all quotas in the current configuration.
func (b *base) quotaPolicy() mailbox.QuotaPolicy {
	q := b.config.Load().Quota
	return mailbox.QuotaPolicy{
		Warnings: q.Warnings,
		MinKept:  minKept,
		Grace:    int64(q.DeliveryGrace),
		Trash:    mailbox.QuotaUsage{Storage: int64(q.TrashStorage), Messages: int64(q.TrashMessages)},
	}
}

// minKept is mailbox.QuotaPolicy.MinKept. So a mistyped quota does not purge deleted mail.
const minKept = 1 << 30
