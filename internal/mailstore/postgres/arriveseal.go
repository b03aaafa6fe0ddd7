package postgres

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// Seal copies the rows of the account, its mailboxes, its subscriptions and its user. This
// completes the copy, which stays hidden until Activate.
func (a *Arrival) Seal(ctx context.Context, l *Leaving) error {
	if err := a.sealKept(ctx, l); err != nil {
		return err
	}
	var subscriptions []string
	err := l.rows(`SELECT name FROM subscriptions WHERE account = $1`, records.Column(&subscriptions), l.acct)
	if err != nil {
		return err
	}
	err = a.write(ctx, func(t *tx) error {
		if err := t.checkNamesFree(l.owner); err != nil {
			return err
		}
		a.sealAccount(t, l)
		a.sealMailboxes(t, l)
		t.Exec(`DELETE FROM subscriptions WHERE account = $1`, a.acct)
		t.Exec(`INSERT INTO subscriptions (account, name)
			SELECT $1, name FROM unnest($2::text[]) AS name`, a.acct, subscriptions)
		switch {
		case a.recount:
			t.countOwners(a.acct)
		case len(a.touched) > 0:
			t.countOwnersWhere(`account = $1 AND body = ANY($2)`, a.acct, slices.Collect(maps.Keys(a.touched)))
		}
		t.Exec(`UPDATE arrivals SET owner = $2::text::jsonb WHERE account = $1`, a.acct, l.owner)
		return nil
	})
	if err != nil {
		return err
	}
	a.recount = false
	clear(a.touched)
	return nil
}

// checkNamesFree returns an error if a user of this shard has one of the names in Leaving.owner.
func (t *tx) checkNamesFree(owner string) error {
	const query = `SELECT name FROM names
		WHERE name IN (SELECT jsonb_array_elements_text($1::text::jsonb -> 'names'))
		LIMIT 1`
	taken := ""
	err := t.Rows(query, records.Into(&taken), owner)
	if err != nil || taken == "" {
		return err
	}
	return refuse(mailbox.AlreadyExists, opMove, "the name "+taken+" is taken on the new shard")
}

// sealAccount replaces the account's row by that of the original, with a masked ID.
func (a *Arrival) sealAccount(t *tx, l *Leaving) {
	t.Exec(`DELETE FROM accounts WHERE account = $1`, a.acct)
	t.Exec(`INSERT INTO accounts OVERRIDING SYSTEM VALUE
		SELECT (jsonb_populate_record(NULL::accounts,
			$2::text::jsonb || jsonb_build_object('account', $1::bigint, 'id', $3::bytea))).*`,
		a.acct, l.row, masked(a.id[:]))
}

// sealMailboxes replaces the rows of the mailboxes by those of the original, with masked IDs and
// names. The real names wait in arriving_boxes.
func (a *Arrival) sealMailboxes(t *tx, l *Leaving) {
	var rows, names, maskedNames []string
	var sources, boxes []int64
	var maskedIDs [][]byte
	for _, b := range l.boxes {
		rows = append(rows, b.row)
		names = append(names, b.name)
		maskedNames = append(maskedNames, fmt.Sprintf("%s%x", maskName, b.id))
		maskedIDs = append(maskedIDs, masked(b.id))
		sources = append(sources, b.num)
		boxes = append(boxes, a.boxes[b.num].box)
	}
	t.Exec(`DELETE FROM mailboxes WHERE account = $1`, a.acct)
	t.Exec(`INSERT INTO mailboxes OVERRIDING SYSTEM VALUE
		SELECT (jsonb_populate_record(NULL::mailboxes,
			b.r::jsonb || jsonb_build_object('account', $1::bigint, 'box', b.box, 'name', b.mask, 'id', b.id))).*
		FROM unnest($2::text[], $3::bigint[], $4::text[], $5::bytea[]) AS b(r, box, mask, id)`,
		a.acct, rows, boxes, maskedNames, maskedIDs)
	t.Exec(`UPDATE arriving_boxes b SET name = n.name
		FROM unnest($2::bigint[], $3::text[]) AS n(source, name)
		WHERE b.account = $1 AND b.source = n.source`, a.acct, sources, names)
}
