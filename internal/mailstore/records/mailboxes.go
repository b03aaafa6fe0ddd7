package records

import (
	"context"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

// maxNumber limits mailboxes.box, which is a part of the numbers of bodies.
const maxNumber = 1<<31 - 1

// Create implements mailstore.Mailboxes.
func (s *Store) Create(
	ctx context.Context, account mailbox.AccountID, name string, use []imap.MailboxAttr,
) (mailstore.Info, error) {
	const op = "create mailbox"
	var created mailstore.Info
	if err := s.writeAccount(ctx, op, account, func(t Tx, a Account) (err error) {
		created, err = s.newMailbox(t, op, a, name, use)
		if err == nil {
			const query = `SELECT true FROM subscriptions WHERE account = $1 AND name = $2`
			err = t.Rows(query, Into(&created.Subscribed), a.Number, name)
		}
		return err
	}); err != nil {
		return mailstore.Info{}, err
	}
	return created, nil
}

// NewForInbox adds the mailbox to which a locked account's INBOX is renamed, with copies of the
// annotations of INBOX.
func NewForInbox(s *Store, t Tx, op string, a Account, inbox mailbox.ID, name string) (mailbox.ID, error) {
	b, err := s.newMailbox(t, op, a, name, nil)
	if err != nil {
		return b.ID, err
	}
	return b.ID, s.annotate(t, op, a, func(have []mailbox.Annotation) ([]mailbox.Annotation, error) {
		return semantics.CopyAnnotations(a.ID, have, inbox, b.ID), nil
	})
}

// defaultUse returns the special uses that a new mailbox of an account gets by its name. A public mailbox
// gets none: a retention rule for the users' Junk must not empty Shared/Junk.
func (s *Store) defaultUse(t Tx, a Account, name string, taken []imap.MailboxAttr) ([]imap.MailboxAttr, error) {
	use := semantics.DefaultUse(s.o.DefaultMailboxes, name, taken)
	if len(use) == 0 {
		return nil, nil
	}
	var owner string
	err := t.Rows(`SELECT name FROM users WHERE account = $1`, func(r Row) error { return r.Scan(&owner) }, a.Number)
	if err != nil || owner == sharing.Keeper(owner) {
		return nil, err
	}
	return use, nil
}

// specialUse returns the special uses of a new mailbox: the wanted ones, or else those of its name.
func (s *Store) specialUse(t Tx, op string, a Account, name string, wanted []imap.MailboxAttr) ([]imap.MailboxAttr, error) {
	if len(wanted) == 0 && len(semantics.DefaultUse(s.o.DefaultMailboxes, name, nil)) == 0 {
		return nil, nil
	}
	var uses []string
	if err := t.Rows(`SELECT use FROM mailboxes WHERE account = $1 AND use <> ''`, Column(&uses), a.Number); err != nil {
		return nil, err
	}
	taken := semantics.ParseUse(strings.Join(uses, " "))
	if len(wanted) == 0 {
		return s.defaultUse(t, a, name, taken)
	}
	return semantics.CheckUse(op, wanted, taken)
}

// newMailbox adds an empty mailbox to a locked account and emits EventCreated.
func (s *Store) newMailbox(t Tx, op string, a Account, name string, use []imap.MailboxAttr) (b mailstore.Info, err error) {
	if err := mailbox.CheckName(name); err != nil {
		return b, err
	}
	const query = `SELECT (SELECT count(*) FROM mailboxes WHERE account = $1),
		EXISTS (SELECT 1 FROM mailboxes WHERE account = $1 AND name = $2)`
	count, taken := 0, false
	if err := t.Rows(query, Into(&count, &taken), a.Number, name); err != nil {
		return b, err
	}
	switch {
	case taken:
		return b, refuse(mailbox.AlreadyExists, op, "a mailbox of that name exists")
	case count >= s.o.MaxMailboxes:
		return b, refuse(mailbox.Limit, op, "too many mailboxes")
	}
	use, err = s.specialUse(t, op, a, name, use)
	if err != nil {
		return b, err
	}
	if err := t.AddMailbox(op, a, count); err != nil {
		return b, err
	}
	// UIDVALIDITY exceeds all earlier values of the account. It is at least the current time, so
	// that this remains true even if the last value is lost.
	const nextValidity = `UPDATE accounts
		SET uidvalidity = CASE WHEN uidvalidity < $2 THEN $2 ELSE uidvalidity + 1 END
		WHERE account = $1
		RETURNING uidvalidity`
	var validity, number int64
	if err := t.Rows(nextValidity, Into(&validity), a.Number, t.Now().Unix()); err != nil {
		return b, err
	}
	if err := semantics.CheckUIDValidity(op, validity); err != nil {
		return b, err
	}
	b = mailstore.Info{
		ID:          mailbox.NewID(),
		Account:     a.ID,
		Name:        name,
		SpecialUse:  use,
		UIDValidity: uint32(validity),
		ModSeq:      1,
		Counts:      mailbox.Counts{UIDNext: 1},
		RecentFrom:  1,
	}
	const insert = `INSERT INTO mailboxes (account, id, name, use, uidvalidity,
			uidnext, modseq, floor, recent_from,
			messages, unseen, deleted, size, deleted_size)
		VALUES ($1, $2, $3, $4, $5,
			1, 1, 0, 1,
			0, 0, 0, 0, 0)
		RETURNING box`
	if err := t.Rows(insert, Into(&number), a.Number, b.ID[:], name, semantics.FormatUse(use), validity); err != nil {
		return b, err
	}
	if number > maxNumber {
		return b, refuse(mailbox.Limit, op, "too many mailboxes")
	}
	t.Emit(mailbox.Event{Kind: mailbox.EventCreated, Account: a.ID, Mailbox: b.ID, Name: name})
	return b, nil
}

// lockMailbox locks a mailbox and its account, and reads name, UIDVALIDITY and UIDNEXT.
func lockMailbox(t Tx, op string, id mailbox.ID) (a Account, b mailstore.Info, err error) {
	const lock = `SELECT a.id, m.name, m.uidvalidity, m.uidnext
		FROM mailboxes m JOIN accounts a ON a.account = m.account
		WHERE m.id = $1 FOR UPDATE OF m`
	var validity, next int64
	if err := t.Rows(lock, Into(ID(b.Account[:]), &b.Name, &validity, &next), id[:]); err != nil {
		return a, b, err
	}
	if b.Account.IsZero() {
		return a, b, refuse(mailbox.NonExistent, op, "no such mailbox")
	}
	b.UIDValidity, b.Counts.UIDNext = uint32(validity), imap.UID(next)
	a, err = t.Account(op, b.Account)
	return a, b, err
}

// AdoptUIDs implements mailstore.Mail.
func (s *Store) AdoptUIDs(ctx context.Context, id mailbox.ID, validity uint32, next imap.UID) error {
	const op = "adopt UIDs"
	if err := semantics.CheckAdopted(op, validity); err != nil {
		return err
	}
	return s.db.Write(ctx, op, mailbox.AccountID{}, func(t Tx) error {
		a, b, err := lockMailbox(t, op, id)
		if err != nil {
			return err
		}
		t.Exec(`UPDATE mailboxes SET uidnext = $2 WHERE id = $1 AND uidnext < $2`, id[:], int64(next))
		switch {
		case validity == b.UIDValidity:
			return nil
		case b.Counts.UIDNext != 1:
			return refuse(mailbox.Cannot, op, "the mailbox has had messages under another UIDVALIDITY")
		}
		t.Exec(`UPDATE mailboxes SET uidvalidity = $2 WHERE id = $1`, id[:], int64(validity))
		// No other mailbox of the account may get this UIDVALIDITY.
		t.Exec(`UPDATE accounts SET uidvalidity = $2 WHERE account = $1 AND uidvalidity < $2`,
			a.Number, int64(validity))
		t.Emit(mailbox.Event{Kind: mailbox.EventUIDValidityChanged, Account: a.ID, Mailbox: id, Name: b.Name})
		return nil
	})
}

// Rename implements mailstore.Mailboxes, except for INBOX.
func (s *Store) Rename(ctx context.Context, account mailbox.AccountID, from, to string) error {
	const op = "rename mailbox"
	if err := mailbox.CheckName(to); err != nil {
		return err
	}
	if !Text(from) {
		return refuse(mailbox.NonExistent, op, "no such mailbox")
	}
	return s.db.Write(ctx, op, account, func(t Tx) error {
		// While the account is locked, no mailbox can be created or renamed. A mailbox that is
		// created between these two locks is locked out of order. This may cause a deadlock, after
		// which the transaction is repeated. The names of all mailboxes below from are between
		// "from/" and "from0", because 0 follows the slash in ASCII.
		t.Exec(`SELECT 1 FROM mailboxes
			WHERE account = (SELECT account FROM accounts WHERE id = $1)
				AND name >= $2 AND name < $2 || '0' AND (name = $2 OR name > $2 || '/')
			ORDER BY id FOR UPDATE`, account[:], from)
		a, err := t.Account(op, account)
		if err != nil {
			return err
		}
		var all []mailstore.Info
		columns := func(b *mailstore.Info) []any {
			b.Account = account
			return []any{ID(b.ID[:]), &b.Name}
		}
		const bothTrees = `SELECT id, name FROM mailboxes WHERE account = $1 AND name >= $2 AND name < $2 || '0'
			UNION SELECT id, name FROM mailboxes WHERE account = $1 AND name >= $3 AND name < $3 || '0'
			ORDER BY name`
		err = t.Rows(bothTrees, Collect(&all, columns), a.Number, from, to)
		if err != nil {
			return err
		}
		renamed, err := semantics.Rename(op, all, from, to)
		for _, e := range renamed {
			t.Exec(`UPDATE mailboxes SET name = $2 WHERE id = $1`, e.Mailbox[:], e.Name)
		}
		t.Emit(renamed...)
		return err
	})
}

// Subscribe implements mailstore.Mailboxes.
func (s *Store) Subscribe(ctx context.Context, account mailbox.AccountID, name string, on bool) error {
	const op = "subscribe"
	if on {
		if err := mailbox.CheckName(name); err != nil {
			return err
		}
	} else if !Text(name) {
		return nil
	}
	return s.writeAccount(ctx, op, account, func(t Tx, a Account) error { return s.subscribe(t, op, a, name, on) })
}

// subscriptions reports whether an account has subscribed to a name. If not, it counts the subscriptions.
func subscriptions(t Tx, a Account, name string) (count int, have bool, err error) {
	const query = `SELECT CASE WHEN EXISTS (SELECT 1 FROM subscriptions WHERE account = $1 AND name = $2) THEN -1
		ELSE (SELECT count(*) FROM subscriptions WHERE account = $1) END`
	err = t.Rows(query, Into(&count), a.Number, name)
	return count, count < 0, err
}

func (s *Store) subscribe(t Tx, op string, a Account, name string, on bool) error {
	count, have, err := subscriptions(t, a, name)
	kind := mailbox.EventUnsubscribed
	switch {
	case err != nil || have == on:
		return err
	case on && count >= s.o.MaxMailboxes:
		return refuse(mailbox.Limit, op, "too many subscriptions")
	case on:
		kind = mailbox.EventSubscribed
		t.Exec(`INSERT INTO subscriptions (account, name) VALUES ($1, $2)`, a.Number, name)
	default:
		t.Exec(`DELETE FROM subscriptions WHERE account = $1 AND name = $2`, a.Number, name)
	}
	t.Emit(mailbox.Event{Kind: kind, Account: a.ID, Name: name})
	return nil
}

// AddSubscriptions marks the subscribed mailboxes in a list, which must be sorted by name, and adds
// subscriptions without a mailbox.
func AddSubscriptions(list []mailstore.Info, account mailbox.AccountID, names []string) []mailstore.Info {
	byName := func(i mailstore.Info, name string) int { return strings.Compare(i.Name, name) }
	boxes := len(list)
	for _, name := range names {
		if i, there := slices.BinarySearchFunc(list[:boxes], name, byName); there {
			list[i].Subscribed = true
		} else {
			list = append(list, mailstore.Info{Account: account, Name: name, Subscribed: true})
		}
	}
	slices.SortFunc(list, func(a, b mailstore.Info) int { return byName(a, b.Name) })
	return list
}

// KeptMailboxes implements mailstore.DeletedMail.
func (s *Store) KeptMailboxes(ctx context.Context, account mailbox.AccountID) (list []mailstore.Info, err error) {
	const op = "list deleted messages"
	const query = `SELECT k.id, coalesce(m.name, k.name, '') AS name, k.messages, k.size, k.deleted, abs(k.box),
			coalesce((SELECT s.box FROM mailboxes s WHERE s.account = k.account AND s.name = k.name), 0)
		FROM kept k LEFT JOIN mailboxes m ON m.account = k.account AND m.box = abs(k.box)
		WHERE k.account = (SELECT account FROM accounts WHERE id = $1) AND k.messages > 0
		ORDER BY name, k.box`
	scan := func(r Row) error {
		i := mailstore.Info{Account: account}
		var messages, deleted int64
		err := r.Scan(ID(i.ID[:]), &i.Name, &messages, &i.Counts.Size, &deleted, &i.Number, &i.Successor)
		i.Counts.Messages = uint32(messages)
		if deleted != 0 {
			i.Deleted = semantics.Time(deleted, 0)
		}
		list = append(list, i)
		return err
	}
	there := false
	args := []any{account[:]}
	err = s.db.Read(ctx, op,
		Statement{SQL: `SELECT true FROM accounts WHERE id = $1`, Args: args, Scan: Into(&there)},
		Statement{SQL: query, Args: args, Scan: scan},
	)
	if err == nil && !there {
		err = refuse(mailbox.NonExistent, op, "no such account")
	}
	return list, err
}
