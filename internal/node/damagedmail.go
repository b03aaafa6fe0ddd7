package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/mailstore/suspects"
	"github.com/starling-mail/starling/internal/status"
)

const (
	// damageWindow is how long the status names a damaged message that no client asks for again. It spans the
	// usual time between two polls.
	damageWindow = time.Hour
	// maxNamedDamage limits the messages that the status names.
	maxNamedDamage = 5
)

// damagedMail reports the damaged messages that clients have asked for.
func (n *storeStage) damagedMail() []status.ReportedProblem {
	damaged := n.suspects.DamagedSince(time.Now().Add(-damageWindow))
	if len(damaged) == 0 {
		return nil
	}
	slices.SortFunc(damaged, func(a, b suspects.Message) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Mailbox, b.Mailbox), cmp.Compare(a.UID, b.UID))
	})
	var users, names []string
	for _, m := range damaged {
		users = append(users, m.User)
		if len(names) < maxNamedDamage {
			names = append(names, fmt.Sprintf("UID %d in %q of %s", m.UID, m.Mailbox, m.User))
		}
	}
	if len(damaged) > len(names) {
		names = append(names, "and others")
	}
	count := display.Count(len(damaged), "damaged or missing message")
	return []status.ReportedProblem{{
		Kind:    status.StoreFault,
		Subject: "damaged mail",
		Text:    "Clients have asked for " + count + ": " + strings.Join(names, ", ") + ".",
		Impact:  "IMAP refuses these messages, and POP3 leaves them out. Other mail is not affected.",
		Remedy:  `Run "imapd check-store", and restore the messages from a backup.`,
		Users:   users,
	}}
}
