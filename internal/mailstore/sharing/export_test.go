package sharing

import "github.com/starling-mail/starling/mailbox"

// Knows reports whether an account has rights on mailboxes of others, or others on its mailboxes.
// It also knows removed accounts, which can be restored.
func (t *Table) Knows(account mailbox.AccountID) bool {
	return len(t.given.get(account)) > 0 || len(t.givers.get(mailbox.Grantee{User: account})) > 0
}
