package sqlite

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// recipientQuery reads the user with a name or alias, and the row of the account's annotations, or 0.
const recipientQuery = `SELECT u.name, u.password, u.disabled, a.id, coalesce(n.account, 0)
	FROM users u JOIN accounts a ON a.account = u.account LEFT JOIN annotations n ON n.account = a.account
	WHERE u.name = (SELECT username FROM names WHERE name = ?)`

// Recipient implements mailstore.Accounts. Further requests cost little here, so it leaves out INBOX.
func (s *Store) Recipient(ctx context.Context, name string) (to mailstore.Recipient, err error) {
	const op = "find user"
	noUser := &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Text: "no such user"}
	if !records.Text(name) {
		return to, noUser
	}
	err = s.read(ctx, op, func(c *sqlite3.Conn) error {
		var annotationsRow int64
		scan := func(r *sqlite3.Stmt) error {
			u := &to.User
			return r.Scan(&u.Name, &u.Password, &u.Disabled, records.ID(u.Account[:]), &annotationsRow)
		}
		err := rows(c, recipientQuery, scan, name)
		if err != nil || annotationsRow == 0 {
			return err
		}
		start, err := c.ReadStart("annotations", "list", annotationsRow, semantics.FilterDigestEnd)
		to.Filter = semantics.ParseFilterDigest(start)
		return err
	})
	if err != nil {
		return mailstore.Recipient{}, err
	}
	if to.User.Account.IsZero() {
		return to, noUser
	}
	return to, nil
}
