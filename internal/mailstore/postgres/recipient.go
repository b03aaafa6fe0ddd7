package postgres

import (
	"context"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// recipientQuery reads the INBOX of the user with the name or alias $4, the user, whether one
// more message leaves the account calm, and the start of its annotations. PostgreSQL fetches and
// decompresses only that part of a long text. $1 to $3 are the result of terms.calm.
const recipientQuery = boxColumns + `, u.name, u.password, u.disabled, coalesce(` + staysCalm + `, false),
		coalesce(substr(a.annotations, 1, $5::bigint::int), '')
	` + boxTables + `JOIN users u ON u.account = m.account,
		(VALUES (1, 1, $1::bigint, $2::bigint, $3::bigint)) AS c(storage, messages, terms, calm_storage, calm_messages)
	WHERE u.name = (SELECT username FROM names WHERE name = $4) AND m.name = 'INBOX'`

// Recipient implements mailstore.Accounts. It remembers the row of INBOX, so that the
// delivery takes only one further round trip (a guess, see tx). The error is of kind Corrupt if
// lost rows may hide the user.
func (s *Store) Recipient(ctx context.Context, name string) (to mailstore.Recipient, err error) {
	const op = "find user"
	if !records.Text(name) {
		return to, refuse(mailbox.NonExistent, op, "no such user")
	}
	var b box
	var traced bool
	var annotations []byte
	scan := func(r records.Row) error {
		return b.scan(r, &to.User.Name, &to.User.Password, &to.User.Disabled, &to.Room, &annotations)
	}
	find := stmt{SQL: recipientQuery, Args: append(s.terms().calm(), name, int64(semantics.FilterDigestEnd)), Scan: scan}
	trace := stmt{SQL: tracesQuery, Args: []any{name}, Scan: records.Into(&traced)}
	if strings.Contains(name, "+") { // an address with a detail is rarely a name, so save a round trip
		err = s.read(ctx, op, []stmt{find, trace})
	} else {
		err = s.read(ctx, op, []stmt{find})
		if err == nil && b.num == 0 {
			err = s.read(ctx, op, []stmt{trace})
		}
	}
	if err == nil && b.num == 0 {
		err = s.unknownName(ctx, op, name, traced)
	}
	to.User.Account = b.Account
	to.Inbox = b.ID
	to.Filter = semantics.ParseFilterDigest(annotations)
	if err == nil && to.Room {
		s.known.put(&b, false)
	}
	return to, err
}
