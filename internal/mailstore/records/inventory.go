package records

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// UserCount implements mailstore.Inventory.
func (s *Store) UserCount(ctx context.Context) (n int64, err error) {
	err = s.rows(ctx, "count users", `SELECT count(*) FROM users`, Into(&n))
	return n, err
}

// MailboxList implements mailstore.Inventory.
func (s *Store) MailboxList(ctx context.Context) (map[mailbox.AccountID][]mailstore.MailboxSummary, error) {
	const query = `SELECT a.id, m.id, m.name, m.messages, i.box IS NULL
		FROM mailboxes m JOIN accounts a ON a.account = m.account LEFT JOIN indexes i ON i.box = m.box
		ORDER BY m.account, m.name`
	all := make(map[mailbox.AccountID][]mailstore.MailboxSummary)
	var account mailbox.AccountID
	var b mailstore.MailboxSummary
	scan := Into(ID(account[:]), ID(b.ID[:]), &b.Name, &b.Messages, &b.NoIndex)
	err := s.rows(ctx, "list all mailboxes", query, func(r Row) error {
		err := scan(r)
		all[account] = append(all[account], b)
		return err
	})
	return all, err
}

// QuotaCounts are SQL columns for the table accounts a: its number of mailboxes, and the size and number
// of its kept messages.
const QuotaCounts = `(SELECT count(*) FROM mailboxes WHERE account = a.account),
	(SELECT CAST(coalesce(sum(size), 0) AS bigint) FROM kept WHERE account = a.account AND messages > 0),
	(SELECT CAST(coalesce(sum(messages), 0) AS bigint) FROM kept WHERE account = a.account AND messages > 0)`
