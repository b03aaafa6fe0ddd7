package sqlite

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// List implements mailstore.Mailboxes.
func (s *Store) List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error) {
	const subscriptions = `SELECT name FROM subscriptions WHERE account = ?1`
	return s.list(ctx, account, boxQuery+`WHERE m.account = ?1 ORDER BY m.name`, subscriptions)
}

// ListName implements mailstore.Mail. The names below "a" are between "a/" and "a0".
func (s *Store) ListName(ctx context.Context, account mailbox.AccountID, name string) ([]mailstore.Info, error) {
	const firstBelow = ` WHERE account = ?1 AND name > ?2 || '/' AND name < ?2 || '0' ORDER BY name LIMIT 1`
	const boxes = boxQuery + `WHERE m.account = ?1 AND m.name IN (?2, (SELECT name FROM mailboxes` + firstBelow + `))
		ORDER BY m.name`
	const subscriptions = `SELECT name FROM subscriptions
		WHERE account = ?1 AND name IN (?2, (SELECT name FROM subscriptions` + firstBelow + `))`
	return s.list(ctx, account, boxes, subscriptions, name)
}

// ListBelow implements mailstore.Mail.
func (s *Store) ListBelow(ctx context.Context, account mailbox.AccountID, parent string) ([]mailstore.Info, error) {
	const boxes = boxQuery + `WHERE m.account = ?1 AND m.name > ?2 || '/' AND m.name < ?2 || '0' ORDER BY m.name`
	const subscriptions = `SELECT name FROM subscriptions WHERE account = ?1 AND name > ?2 || '/' AND name < ?2 || '0'`
	return s.list(ctx, account, boxes, subscriptions, parent)
}

// The queries of ListLevel.
var (
	levelBoxes         = boxQuery + `WHERE m.account = ?1 AND m.name IN (` + levelOf("mailboxes") + `) ORDER BY m.name`
	levelSubscriptions = levelOf("subscriptions")
)

func levelOf(table string) string { return records.LevelQuery(table, "?1", "?2", "instr") }

// ListLevel implements mailstore.Mail.
func (s *Store) ListLevel(ctx context.Context, account mailbox.AccountID, parent string) ([]mailstore.Info, error) {
	return s.list(ctx, account, levelBoxes, levelSubscriptions, records.LevelPrefix(parent))
}

// list joins the results of two queries. Their arguments are the number of the account, and more.
func (s *Store) list(
	ctx context.Context, account mailbox.AccountID, boxes, subscriptions string, more ...any,
) (list []mailstore.Info, err error) {
	const op = "list mailboxes"
	var names []string
	err = s.read(ctx, op, func(c *sqlite3.Conn) error {
		acct, err := accountNumber(c, op, account)
		if err != nil {
			return err
		}
		args := append([]any{acct}, more...)
		list, err = collect(c, boxes, func(r *sqlite3.Stmt) mailstore.Info {
			var b box
			b.scan(r)
			return b.Info
		}, args...)
		if err != nil {
			return err
		}
		names, err = collect(c, subscriptions, firstText, args...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return records.AddSubscriptions(list, account, names), nil
}

// Lookup implements mailstore.Mailboxes.
func (s *Store) Lookup(ctx context.Context, account mailbox.AccountID, name string) (mailstore.Info, error) {
	const op = "find mailbox"
	known, version, ok := s.lookups.find(account, name)
	if ok {
		return known, nil
	}
	var b box
	err := s.read(ctx, op, func(c *sqlite3.Conn) (err error) {
		if b, err = findName(c, op, account, name); err != nil {
			return err
		}
		b.Subscribed, err = subscribed(c, b.acct, name)
		return err
	})
	if err != nil {
		return mailstore.Info{}, err
	}
	s.lookups.keep(b.Info, version)
	return b.Info, nil
}

func subscribed(c *sqlite3.Conn, acct int64, name string) (bool, error) {
	return hasRow(c, `SELECT 1 FROM subscriptions WHERE account = ? AND name = ?`, acct, name)
}

// accountNumber returns the number that an account has in the database.
func accountNumber(c *sqlite3.Conn, op string, id mailbox.AccountID) (acct int64, err error) {
	const query = `SELECT account FROM accounts WHERE id = ?`
	err = needRow(c, op, "no such account", query, func(r *sqlite3.Stmt) { acct = r.Int(0) }, id[:])
	return acct, err
}

// Delete implements mailstore.Mailboxes.
func (s *Store) Delete(ctx context.Context, account mailbox.AccountID, name string) error {
	const op = "delete mailbox"
	if name == mailbox.Inbox {
		return refuse(mailbox.Cannot, op, "INBOX cannot be deleted")
	}
	return s.write(ctx, op, func(t *tx) error {
		b, err := findName(t.c, op, account, name)
		if err != nil {
			return err
		}
		keywords, err := keywordList(t.c, b.num)
		if err != nil {
			return err
		}
		gone := mailbox.QuotaUsage{
			Storage:  -b.Counts.Size - semantics.KeywordStorage(keywords),
			Messages: -int64(b.Counts.Messages),
		}
		if err := t.charge(op, &b, gone); err != nil {
			return err
		}
		return t.deleteBox(&b, mailstore.Actor(ctx))
	})
}

// deleteBox removes a mailbox and emits EventDeleted. Its messages are kept for a while, or
// maintenance removes them.
func (t *tx) deleteBox(b *box, by string) error {
	t.Exec(`DELETE FROM mailboxes WHERE box = ?`, b.num)
	if err := t.discardBox(b, by); err != nil {
		return err
	}
	t.Emit(mailbox.Event{Kind: mailbox.EventDeleted, Account: b.Account, Mailbox: b.ID, Name: b.Name})
	return nil
}

// ClaimRecent implements mailstore.Mailboxes. If no message is left to claim, it does not use the
// writer.
func (s *Store) ClaimRecent(ctx context.Context, id mailbox.ID, upTo imap.UID) (imap.UID, error) {
	const op = "claim recent messages"
	b, err := s.readOne(ctx, op, func(c *sqlite3.Conn) (box, error) { return findBox(c, op, id) })
	if err != nil || b.RecentFrom >= upTo {
		return b.RecentFrom, err
	}
	err = s.write(context.WithoutCancel(ctx), op, func(t *tx) (err error) {
		b, err = findBox(t.c, op, id)
		if err == nil && b.RecentFrom < upTo {
			t.Exec(`UPDATE mailboxes SET recent_from = ? WHERE box = ?`, uint32(upTo), b.num)
		}
		return err
	})
	s.lookups.forget(b.Account) // no event does this
	if err != nil {
		return 0, err
	}
	return b.RecentFrom, nil
}

// AdoptUIDs implements mailstore.Mail.
func (s *Store) AdoptUIDs(ctx context.Context, id mailbox.ID, validity uint32, next imap.UID) error {
	err := s.shared.AdoptUIDs(context.WithoutCancel(ctx), id, validity, next)
	s.lookups.clear() // a new UIDNEXT has no event
	return err
}

// RaiseModSeq raises the HIGHESTMODSEQ of a mailbox to least, unless it is that high already. All
// messages then count as changed, and the expunge log begins there
// (docs/internals/design/migrations.md#mod-sequences).
func (s *Store) RaiseModSeq(ctx context.Context, id mailbox.ID, least mailbox.ModSeq) error {
	const op = "raise ModSeq"
	return s.write(ctx, op, func(t *tx) error {
		b, err := findBox(t.c, op, id)
		if err != nil || b.ModSeq >= least {
			return err
		}
		c := t.next(&b)
		c.ModSeq = least
		t.setModSeqs(&b, least)
		t.reload(&b, c)
		return nil
	})
}
