package postgres

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// List implements mailstore.Mailboxes.
func (s *Store) List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error) {
	return s.list(ctx, account, boxQuery+`WHERE a.id = $1 ORDER BY m.name`, `SELECT name FROM subscriptions`+inAccount)
}

// inAccount is the condition for the rows of the account with the ID $1.
const inAccount = ` WHERE account = (SELECT account FROM accounts WHERE id = $1)`

// ListName implements mailstore.Mail. The names below "a" are between "a/" and "a0".
func (s *Store) ListName(ctx context.Context, account mailbox.AccountID, name string) ([]mailstore.Info, error) {
	const firstBelow = inAccount + ` AND name > $2 || '/' AND name < $2 || '0' ORDER BY name LIMIT 1`
	const subscriptions = `(SELECT name FROM subscriptions` + inAccount + ` AND name = $2)
		UNION ALL (SELECT name FROM subscriptions` + firstBelow + `)`
	boxes := boxesNamed(`SELECT $2::text AS name UNION ALL (SELECT name FROM mailboxes` + firstBelow + `)`)
	return s.list(ctx, account, boxes, subscriptions, name)
}

// ListBelow implements mailstore.Mail.
func (s *Store) ListBelow(ctx context.Context, account mailbox.AccountID, parent string) ([]mailstore.Info, error) {
	const boxes = boxQuery + `WHERE a.id = $1 AND m.name > $2 || '/' AND m.name < $2 || '0' ORDER BY m.name`
	const subscriptions = `SELECT name FROM subscriptions` + inAccount + ` AND name > $2 || '/' AND name < $2 || '0'`
	return s.list(ctx, account, boxes, subscriptions, parent)
}

// ListLevel implements mailstore.Mail.
func (s *Store) ListLevel(ctx context.Context, account mailbox.AccountID, parent string) ([]mailstore.Info, error) {
	level := func(table string) string {
		return records.LevelQuery(table, "(SELECT account FROM accounts WHERE id = $1)", "$2::text", "strpos")
	}
	return s.list(ctx, account, boxesNamed(level("mailboxes")), level("subscriptions"), records.LevelPrefix(parent))
}

// boxesNamed returns a query for those mailboxes of the account $1 whose names the query names
// selects. LIMIT makes the planner look up each name. With a join or ANY, it can choose to read all
// mailboxes of the account, because most accounts have few.
func boxesNamed(names string) string {
	return `SELECT box.* FROM (` + names + `) wanted,
		LATERAL (` + boxQuery + `WHERE a.id = $1 AND m.name = wanted.name LIMIT 1) box ORDER BY box.name`
}

// list joins the results of two queries. Their arguments are the ID of the account, and more.
func (s *Store) list(
	ctx context.Context, account mailbox.AccountID, boxes, subscriptions string, more ...any,
) (list []mailstore.Info, err error) {
	const op = "list mailboxes"
	there := false
	var names []string
	scanBox := func(r records.Row) error {
		var b box
		err := b.scan(r)
		list = append(list, b.Info)
		return err
	}
	args := append([]any{account[:]}, more...)
	if err := s.readJumped(ctx, op, jumpAccount(account), inSnapshot([]stmt{
		{SQL: hasAccount, Args: args[:1], Scan: records.Into(&there)},
		{SQL: boxes, Args: args, Scan: scanBox},
		{SQL: subscriptions, Args: args, Scan: records.Column(&names)},
	})); err != nil {
		return nil, err
	}
	if !there {
		return nil, refuse(mailbox.NonExistent, op, "no such account")
	}
	return records.AddSubscriptions(list, account, names), nil
}

// Lookup implements mailstore.Mailboxes.
func (s *Store) Lookup(ctx context.Context, account mailbox.AccountID, name string) (mailstore.Info, error) {
	const op = "find mailbox"
	var b box
	if records.Text(name) {
		query := stmt{
			SQL:  subscribedQuery + `WHERE a.id = $1 AND m.name = $2`,
			Args: []any{account[:], name},
			Scan: func(r records.Row) error { return b.scan(r, &b.Subscribed) },
		}
		if err := s.readJumped(ctx, op, jumpAccount(account), []stmt{query}); err != nil {
			return mailstore.Info{}, err
		}
	}
	if b.num == 0 {
		return mailstore.Info{}, refuse(mailbox.NonExistent, op, "no such mailbox")
	}
	return b.Info, nil
}

// Delete implements mailstore.Mailboxes.
func (s *Store) Delete(ctx context.Context, account mailbox.AccountID, name string) error {
	const op = "delete mailbox"
	if name == mailbox.Inbox {
		return refuse(mailbox.Cannot, op, "INBOX cannot be deleted")
	}
	var deleted mailbox.ID
	err := s.writeNamed(ctx, op, account, name, func(t *tx, b *box) error {
		freed := mailbox.QuotaUsage{
			Storage:  -b.Counts.Size - semantics.KeywordStorage(b.keywords),
			Messages: -int64(b.Counts.Messages),
		}
		if err := t.charge(op, b, freed); err != nil {
			return err
		}
		t.bury(b, mailstore.Actor(ctx))
		deleted = b.ID
		return nil
	})
	if err == nil && s.o.Directory != nil {
		s.o.Directory.forgetRights(ctx, account, deleted)
	}
	return err
}

// writeNamed is like write, but it finds the mailbox by its name, and locks the mailbox and its
// account.
func (s *Store) writeNamed(
	ctx context.Context, op string, account mailbox.AccountID, name string, run func(*tx, *box) error,
) error {
	for {
		found, err := s.Lookup(ctx, account, name)
		if err != nil {
			return err
		}
		moved := false
		r := &request{op: op, boxes: []mailbox.ID{found.ID}, account: account, charges: true, reads: true}
		r.run = func(t *tx) error {
			b, err := t.box(op, found.ID)
			moved = mailbox.KindOf(err) == mailbox.NonExistent || err == nil && b.Name != name
			if moved {
				return refuse(mailbox.NonExistent, op, "no such mailbox")
			}
			if err != nil {
				return err
			}
			return run(t, b)
		}
		err = s.write(ctx, r)
		if !moved { // otherwise another mailbox may have the name now
			return err
		}
	}
}

// bury removes a locked mailbox and emits EventDeleted. Its messages are kept for a while, or
// maintenance removes them.
func (t *tx) bury(b *box, actor string) {
	t.Exec(`DELETE FROM mailboxes WHERE account = $1 AND box = $2`, b.acct, b.num)
	t.discardBox(b, actor)
	t.Exec(`DELETE FROM grants WHERE mailbox = $1`, b.ID[:])
	t.Emit(mailbox.Event{Kind: mailbox.EventDeleted, Account: b.Account, Mailbox: b.ID, Name: b.Name})
}

// forgetRights removes all rights on a mailbox that was deleted from another database. If this
// fails, the rights stay without effect, but they count towards the owner's limit.
func (s *Store) forgetRights(ctx context.Context, owner mailbox.AccountID, box mailbox.ID) {
	if err := s.write(ctx, &request{op: "forget rights", run: func(t *tx) error {
		found := false
		err := t.Rows(`DELETE FROM grants WHERE mailbox = $1 RETURNING true`, records.Into(&found), box[:])
		if found {
			t.Emit(mailbox.Event{Kind: mailbox.EventACLChanged, Account: owner, Mailbox: box})
		}
		return err
	}}); err != nil {
		s.o.Log.Warn().Err(err).Stringer("mailbox", box).Msg("cannot remove the rights on a deleted mailbox")
	}
}

// Rename implements mailstore.Mailboxes.
func (s *Store) Rename(ctx context.Context, account mailbox.AccountID, from, to string) error {
	if from != mailbox.Inbox {
		return s.shared.Rename(ctx, account, from, to)
	}
	const op = "rename mailbox"
	return s.writeNamed(ctx, op, account, from, func(t *tx, inbox *box) error { return t.renameInbox(op, inbox, to) })
}

// renameInbox moves all messages of INBOX to a new mailbox. They keep their UIDs.
func (t *tx) renameInbox(op string, inbox *box, to string) error {
	a, err := t.Account(op, inbox.Account)
	if err != nil {
		return err
	}
	created, err := records.NewForInbox(t.s.shared, t, op, a, inbox.ID, to)
	if err != nil || inbox.Counts.Messages == 0 {
		return err
	}
	b := new(box)
	scan := func(r records.Row) error { return b.scan(r) }
	if err := t.Rows(boxQuery+`WHERE m.id = $1`, scan, created[:]); err != nil {
		return err
	}
	t.boxes = append(t.boxes, b)
	list, err := t.messageRows(inbox.ID, imap.UIDSet{{Start: 1, Stop: maxUID}}, 0, maxUID)
	if err != nil {
		return err
	}
	if err := t.learn(op, b, inbox.keywords, enforceQuota); err != nil { // INBOX keeps its keywords too
		return err
	}
	added, gone := t.rules(op, inbox).RenameInbox(t.rules(op, b), list)
	t.Exec(`UPDATE messages SET box = $3, modseq = $4, created = $4 WHERE account = $1 AND box = $2`,
		inbox.acct, inbox.num, b.num, int64(added.ModSeq))
	t.conclude(b, added)
	t.conclude(inbox, gone)
	return nil
}

// asyncCommit keeps a transaction from waiting for the disk.
const asyncCommit = `SELECT set_config('synchronous_commit', 'off', true)`

// claimTimeout keeps SELECT from waiting for a commit that has locked the mailbox, and waits for the
// synchronous standby.
const claimTimeout = `SELECT set_config('lock_timeout', '1s', true)
	WHERE current_setting('synchronous_standby_names') <> ''`

// ClaimRecent implements mailstore.Mailboxes. Each new message in a mailbox that a client watches
// needs a claim. So a claim takes one round trip, and does not wait for the disk: if the server
// loses the claim in a crash, the messages are recent once more, which does no harm. A claim locks
// nothing if there is nothing to claim.
func (s *Store) ClaimRecent(ctx context.Context, id mailbox.ID, upTo imap.UID) (imap.UID, error) {
	const op = "claim recent messages"
	const claim = `WITH old AS (
			SELECT account, box, recent_from FROM mailboxes WHERE id = $1 AND recent_from < $2 FOR UPDATE),
		claim AS (
			UPDATE mailboxes m SET recent_from = $2 FROM old WHERE m.account = old.account AND m.box = old.box)
		SELECT recent_from FROM old`
	var claimed, now int64
	if err := s.read(ctx, op, []stmt{
		{SQL: asyncCommit},
		{SQL: claimTimeout},
		{SQL: claim, Args: []any{id[:], int64(upTo)}, Scan: records.Into(&claimed)},
		// If another session was faster, this later statement sees its claim.
		{SQL: `SELECT recent_from FROM mailboxes WHERE id = $1`, Args: []any{id[:]}, Scan: records.Into(&now)},
	}); err != nil {
		return 0, err
	}
	switch {
	case now == 0:
		return 0, refuse(mailbox.NonExistent, op, "no such mailbox")
	case claimed > 0:
		return imap.UID(claimed), nil
	}
	return imap.UID(now), nil
}
