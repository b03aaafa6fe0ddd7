package config

import (
	"fmt"
	"strings"
	"time"
)

// Quota has the default limits, for accounts without limits of their own, and the rules for all
// quotas.
type Quota struct {
	// Limits for accounts if neither the account nor its domain has its own (imapd quota set;
	// docs/guides/quota.md). default_mailboxes includes INBOX and the default mailboxes below.
	DefaultStorage   Size  `toml:"default_storage" default:"none" none:"yes" reload:"yes" decides:"yes"`
	DefaultMessages  Count `toml:"default_messages" default:"none" none:"yes" reload:"yes"`
	DefaultMailboxes Count `toml:"default_mailboxes" default:"none" none:"yes" reload:"yes"`
	// Users are warned when their usage reaches these percentages of a limit.
	Warnings []int `toml:"warnings" default:"80 95" reload:"yes"`
	// A file with the template of a message that is delivered to a user with each warning
	// (docs/guides/quota.md). Empty: no message.
	WarningMessage string `toml:"warning_message" path:"yes"`
	// If an account is still below its limit, one delivery may exceed the limit by up to this size.
	DeliveryGrace Size `toml:"delivery_grace" reload:"yes" decides:"yes"`
	// Additional room in the trash beyond the limits, so that users of a full account can copy mail
	// to it.
	TrashStorage  Size `toml:"trash_storage" default:"100MiB" reload:"yes" decides:"yes"`
	TrashMessages int  `toml:"trash_messages" default:"1000" min:"0" max:"1000000000" reload:"yes"`
}

// Mailboxes has the mailboxes that a new account gets in addition to INBOX.
type Mailboxes struct {
	// Mailboxes of a new account besides INBOX. use is a special use of RFC 6154. expunge, such as
	// expunge = "30d", deletes messages that have been in the mailbox for so long, also in accounts
	// that exist already (docs/guides/mail-commands.md).
	Default []Mailbox `toml:"default"`
}

// A Mailbox is a mailbox of a new account.
type Mailbox struct {
	Name string `toml:"name"`
	// Use is the special use of the mailbox (RFC 6154), such as "\Sent". It may be empty.
	Use string `toml:"use"`
	// Expunge is the time after which messages in this mailbox are deleted automatically; 0: never.
	Expunge time.Duration `toml:"expunge" min:"0s" max:"3650d" deletes:"yes"`
}

// Sharing configures mailboxes that users share with each other (docs/guides/sharing.md).
type Sharing struct {
	Enabled bool `toml:"enabled" default:"true"`
	// Whether all users may share with everybody ("anyone"), with a domain ("@example.org") and
	// with groups ("$team"), not only with single users. Administrators always may.
	Groups bool `toml:"groups"`
	// Whether all users may share with users of other domains. Existing rights stay. Administrators
	// always may.
	AcrossDomains bool `toml:"across_domains"`
	// Users see mailboxes that others of their domain share with them. For mailboxes of other
	// domains, they must first accept the owner. If the users of a domain do not know each other,
	// set this to false: then they must accept every owner who shares a mailbox from then on.
	TrustDomain bool `toml:"trust_domain" default:"true"`
	// How many users and groups may have rights on the mailboxes of one account, counted for each
	// mailbox.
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
