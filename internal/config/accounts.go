package config

import (
	"fmt"
	"strings"
	"time"
)

// Quota has the default limits, for accounts without limits of their own, and the rules for all
// quotas.
type Quota struct {
	// How much mail an account may store, unless `imapd quota set` has given the account or its
	// domain a limit.
	DefaultStorage Size `toml:"default_storage" default:"none" none:"yes" reload:"yes" decides:"yes"`
	// How many messages an account may have, unless the account or its domain has its own limit.
	DefaultMessages Count `toml:"default_messages" default:"none" none:"yes" reload:"yes" decides:"yes"`
	// How many mailboxes an account may have, including INBOX and `mailboxes.default`, unless the
	// account or its domain has its own limit.
	DefaultMailboxes Count `toml:"default_mailboxes" default:"none" none:"yes" reload:"yes" decides:"yes"`
	// The percentages of a limit at which users are warned, from 1 to 100 and in ascending order.
	Warnings []int `toml:"warnings" default:"80 95" reload:"yes"`
	// A file with the template of a message that users receive with each warning. If it is empty,
	// no message is delivered.
	WarningMessage string `toml:"warning_message" path:"yes"`
	// By how much one delivery may exceed the limit of an account that is still below it.
	DeliveryGrace Size `toml:"delivery_grace" reload:"yes" decides:"yes"`
	// How much extra storage the trash gets beyond the limit, so that users of a full account can
	// still copy mail there.
	TrashStorage Size `toml:"trash_storage" default:"100MiB" reload:"yes" decides:"yes"`
	// How many extra messages the trash may hold beyond the limit.
	TrashMessages int `toml:"trash_messages" default:"1000" min:"0" max:"1000000000" reload:"yes" decides:"yes"`
}

// Mailboxes has the mailboxes that a new account gets in addition to INBOX.
type Mailboxes struct {
	// The mailboxes that each new account gets in addition to INBOX.
	Default []Mailbox `toml:"default"`
}

// A Mailbox is a mailbox of a new account.
type Mailbox struct {
	// The name of the mailbox.
	Name string `toml:"name" required:"yes"`
	// The mailbox's special use according to RFC 6154, such as `'\Trash'`.
	Use string `toml:"use"`
	// How long messages stay in this mailbox before they are deleted, such as `"30d"`. This also
	// applies to existing accounts. With `"0s"`, they stay forever. Values from `"1m"` to `"59m"`
	// delete nothing, because they could mean months. See docs/guides/mail-commands.md.
	Expunge time.Duration `toml:"expunge" min:"0s" max:"3650d" deletes:"yes" decides:"yes"`
}

// Sharing configures mailboxes that users share with each other (docs/guides/sharing.md).
type Sharing struct {
	// Whether mailboxes can be shared.
	Enabled bool `toml:"enabled" default:"true"`
	// Whether ordinary users may share with everybody (`anyone`), a domain (`@example.org`) or a
	// group (`$team`), rather than only with individual users. Administrators always may.
	Groups bool `toml:"groups"`
	// Whether ordinary users may share with users of other domains. Administrators always may, and
	// existing rights are not affected.
	AcrossDomains bool `toml:"across_domains"`
	// Whether users see mailboxes that are shared from their own domain without first accepting the
	// owner, as they must for other domains. Turn it off if the users of a domain do not know each
	// other. That affects mailboxes that are shared from then on.
	TrustDomain bool `toml:"trust_domain" default:"true"`
	// The maximum number of entries in the access lists of all of an account's mailboxes together.
	MaxGrants int `toml:"max_grants" default:"1000" min:"1" max:"1000000"`
}

func (d *decoder) checkQuota(c *Config) {
	q := c.Quota
	if least := len(c.Mailboxes.Default) + 1; q.DefaultMailboxes >= 0 && int(q.DefaultMailboxes) < least {
		d.fault("quota.default_mailboxes", "%v; allowed: not less than the %d mailboxes of a new account", q.DefaultMailboxes, least)
	}
	for i, p := range q.Warnings {
		if p < 1 || p > 100 || i > 0 && p <= q.Warnings[i-1] {
			d.fault(fmt.Sprintf("quota.warnings[%d]", i), "%d; allowed: 1 to 100, in ascending order", p)
		}
	}
}

// specialUses lists the special uses that a new mailbox can have (RFC 6154 and RFC 8457).
const specialUses = `\Archive \Drafts \Important \Junk \Sent \Trash`

func (d *decoder) checkMailboxes(list []Mailbox) {
	names, uses := make(map[string]bool), make(map[string]bool)
	for i, m := range list {
		key := fmt.Sprintf("mailboxes.default[%d]", i)
		switch {
		case m.Name == "":
			d.fault(key+".name", "is missing")
		case strings.EqualFold(m.Name, "INBOX"):
			d.fault(key+".name", "INBOX always exists")
		case names[m.Name]:
			d.fault(key+".name", "%q is given twice", m.Name)
		}
		names[m.Name] = true
		if m.Use == "" {
			continue
		}
		if !strings.Contains(" "+specialUses+" ", " "+m.Use+" ") {
			d.fault(key+".use", "%q; allowed: %s", m.Use, specialUses)
		} else if uses[m.Use] {
			d.fault(key+".use", "%q is given twice", m.Use)
		}
		uses[m.Use] = true
	}
}
