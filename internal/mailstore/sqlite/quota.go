package sqlite

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// The columns and tables with the limits and usage of accounts.
const (
	quotaColumns = `a.storage, a.messages, a.storage_limit, a.messages_limit, a.mailboxes_limit,
		q.each_storage, q.each_messages, q.each_mailboxes`
	quotaTables = ` FROM accounts a LEFT JOIN quota_members m ON m.account = a.account AND m.domain
		LEFT JOIN shared_quotas q ON q.name = m.name`
)

// accountQuota reads an account's limits and usage.
func (s *Store) accountQuota(c *sqlite3.Conn, op string, account mailbox.AccountID) (q mailbox.Quota, err error) {
	const query = `SELECT ` + quotaColumns + quotaTables + ` WHERE a.id = ?`
	err = needRow(c, op, "no such account", query, func(r *sqlite3.Stmt) { q = s.scanQuota(r, account) }, account[:])
	return q, err
}

// scanQuota reads a row that begins with quotaColumns.
func (s *Store) scanQuota(r *sqlite3.Stmt, account mailbox.AccountID) mailbox.Quota {
	const (
		usedStorage = iota
		usedMessages
		ownStorage
		ownMessages
		ownMailboxes
		domainStorage
		domainMessages
		domainMailboxes
	)
	// The account's own limits override its domain's, which override the defaults.
	q := mailbox.Quota{Account: account, Limits: s.o.DefaultQuota()}
	q.Usage = mailbox.QuotaUsage{Storage: r.Int(usedStorage), Messages: r.Int(usedMessages)}
	if !r.Null(domainStorage) {
		q.Domain = true
		q.Limits = mailbox.QuotaLimits{
			Storage:   r.Int(domainStorage),
			Messages:  r.Int(domainMessages),
			Mailboxes: r.Int(domainMailboxes),
		}
	}
	if !r.Null(ownStorage) {
		q.Domain = false
		q.Own = true
		q.Limits.Storage = r.Int(ownStorage)
		q.Limits.Messages = r.Int(ownMessages)
		if !r.Null(ownMailboxes) {
			q.Limits.Mailboxes = r.Int(ownMailboxes)
		}
	}
	return q
}

// QuotaList implements mailstore.Inventory.
func (s *Store) QuotaList(ctx context.Context) (map[mailbox.AccountID]mailbox.Quota, error) {
	const query = `SELECT ` + quotaColumns + `, a.id, ` + records.QuotaCounts + quotaTables
	const (
		id = 8 + iota // after quotaColumns
		mailboxes
		keptStorage
		keptMessages
	)
	all := make(map[mailbox.AccountID]mailbox.Quota)
	err := s.read(ctx, "list quotas", func(c *sqlite3.Conn) error {
		return rows(c, query, func(r *sqlite3.Stmt) error {
			var account mailbox.AccountID
			copy(account[:], r.Bytes(id))
			q := s.scanQuota(r, account)
			q.Usage.Mailboxes = r.Int(mailboxes)
			q.Kept = mailbox.QuotaUsage{Storage: r.Int(keptStorage), Messages: r.Int(keptMessages)}
			all[account] = q
			return nil
		})
	})
	return all, err
}

// countMailboxes adds the number of mailboxes to the usage in q. Only requests that change or
// report this number need to call it.
func countMailboxes(c *sqlite3.Conn, q *mailbox.Quota) (err error) {
	const query = `SELECT count(*) FROM mailboxes WHERE account = (SELECT account FROM accounts WHERE id = ?)`
	q.Usage.Mailboxes, err = integer(c, query, q.Account[:])
	return err
}

// fits returns the quotas of the account of b, or an error of kind OverQuota if it has no room for the
// additional usage. If delivery is true, new messages may exceed the storage limit once, by up to
// QuotaPolicy.Grace.
func (s *Store) fits(
	c *sqlite3.Conn, op string, b *box, add mailbox.QuotaUsage, delivery bool,
) (own mailbox.Quota, shared []mailbox.SharedQuota, err error) {
	own, err = s.accountQuota(c, op, b.Account)
	if err != nil {
		return own, nil, err
	}
	limits := semantics.Room(s.o.QuotaPolicy(), own.Limits, own.Usage, b.SpecialUse, delivery)
	if !limits.Fits(own.Usage, add) {
		return own, nil, refuse(mailbox.OverQuota, op, "")
	}
	shared, err = fitsShared(c, op, b.acct, add)
	return own, shared, err
}

// charge adds to the usage of the account of b, or fails if this exceeds a limit.
func (t *tx) charge(op string, b *box, add mailbox.QuotaUsage) error {
	return t.chargeMail(op, b, addition{usage: add})
}

// An addition is the usage of new messages.
type addition struct {
	usage    mailbox.QuotaUsage
	delivery bool // see fits
}

// chargeMail does the same as charge, for new messages.
func (t *tx) chargeMail(op string, b *box, add addition) error {
	t.touch(b.num)
	growth := add.usage.Add(t.freed)
	own, shared, err := t.s.fits(t.c, op, b, growth, add.delivery)
	if err != nil {
		return err
	}
	if add.usage.Messages > 0 {
		if err := t.roomFor(op, add.usage.Storage); err != nil {
			return err
		}
	}
	t.freed = mailbox.QuotaUsage{}
	t.addTo(own, shared, b, growth)
	return nil
}

// addUsage adds to the usage of the account of b without regard to its limits, and emits warnings.
func (t *tx) addUsage(b *box, add mailbox.QuotaUsage) error {
	own, err := t.s.accountQuota(t.c, "charge", b.Account)
	if err != nil {
		return err
	}
	shared, err := sharedOf(t.c, b.acct)
	if err != nil {
		return err
	}
	t.addTo(own, shared, b, add)
	return nil
}

// addTo does the same as addUsage, with the quotas that the caller has read in this transaction.
func (t *tx) addTo(own mailbox.Quota, shared []mailbox.SharedQuota, b *box, add mailbox.QuotaUsage) {
	if add.Storage > 0 || add.Messages > 0 {
		t.warn(own, shared, add)
	}
	t.Exec(`UPDATE accounts SET storage = storage + ?, messages = messages + ? WHERE account = ?`, add.Storage, add.Messages, b.acct)
}

// warn emits the warnings that the additional usage causes for an account and its shared quotas:
// for each resource, only the highest threshold that is reached.
func (t *tx) warn(own mailbox.Quota, shared []mailbox.SharedQuota, add mailbox.QuotaUsage) {
	now := own
	now.Usage = own.Usage.Add(add)
	t.emitWarnings("", own, now)
	for _, s := range shared {
		before := mailbox.Quota{Account: own.Account, Limits: s.Limits, Usage: s.Usage}
		after := before
		after.Usage = s.Usage.Add(add)
		t.emitWarnings(s.Name, before, after)
	}
}

// emitWarnings emits the warnings for a quota root whose state changes from was to now.
func (t *tx) emitWarnings(root string, was, now mailbox.Quota) {
	for _, w := range semantics.Warnings(was, now, t.s.o.QuotaPolicy().Warnings) {
		w.Root = root
		t.Emit(mailbox.Event{Kind: mailbox.EventQuotaWarning, Account: now.Account, Warning: w})
	}
}

// AddMailbox implements records.Tx.
func (t *tx) AddMailbox(op string, a records.Account, have int) error {
	q, err := t.s.accountQuota(t.c, op, a.ID)
	if err != nil {
		return err
	}
	q.Usage.Mailboxes = int64(have)
	add := mailbox.QuotaUsage{Mailboxes: 1}
	if !q.Limits.Fits(q.Usage, add) {
		return refuse(mailbox.OverQuota, op, "")
	}
	shared, err := fitsShared(t.c, op, a.Number, add)
	if err != nil {
		return err
	}
	t.warn(q, shared, add)
	return nil
}

// Quota implements mailstore.Quotas.
func (s *Store) Quota(ctx context.Context, account mailbox.AccountID) (q mailbox.Quota, err error) {
	const op = "read quota"
	err = s.read(ctx, op, func(c *sqlite3.Conn) (err error) {
		if q, err = s.accountQuota(c, op, account); err != nil {
			return err
		}
		return countMailboxes(c, &q)
	})
	return q, err
}

// SetQuota implements records.Tx.
func (t *tx) SetQuota(op string, account mailbox.AccountID, l *mailbox.QuotaLimits) error {
	was, err := t.s.accountQuota(t.c, op, account)
	if err != nil {
		return err
	}
	var storage, messages, mailboxes any // NULL if the account has no limits of its own
	if l != nil {
		own := l.Over(was.Limits).Normal()
		storage = own.Storage
		messages = own.Messages
		mailboxes = own.Mailboxes
	}
	t.Exec(`UPDATE accounts SET storage_limit = ?2, messages_limit = ?3, mailboxes_limit = ?4 WHERE id = ?1`,
		account[:], storage, messages, mailboxes)
	t.Emit(mailbox.Event{Kind: mailbox.EventQuotaChanged, Account: account})
	now, err := t.s.accountQuota(t.c, op, account)
	if err == nil {
		t.emitWarnings("", was, now)
	}
	return err
}

// RecountQuota implements mailstore.Quotas. New and removed mail changes the recorded usage and the
// real usage equally. So RecountQuota finds their difference in one snapshot, without the writer.
func (s *Store) RecountQuota(ctx context.Context, account mailbox.AccountID, repair bool) (was, is mailbox.QuotaUsage, err error) {
	const op = "recount quota"
	if repair { // two concurrent runs would both add the same correction
		s.recount.Lock()
		defer s.recount.Unlock()
	}
	err = s.read(ctx, op, func(c *sqlite3.Conn) error {
		q, err := s.accountQuota(c, op, account)
		if err != nil {
			return err
		}
		if err := countMailboxes(c, &q); err != nil {
			return err
		}
		was = q.Usage
		is, err = countUsage(c, account)
		is.Mailboxes = was.Mailboxes // this number is always counted, never recorded
		return err
	})
	if err != nil || !repair || was == is {
		return was, is, err
	}
	const correct = `UPDATE accounts SET storage = storage + ?, messages = messages + ? WHERE id = ?`
	storage := is.Storage - was.Storage
	messages := is.Messages - was.Messages
	if err := s.exec(context.WithoutCancel(ctx), op, correct, storage, messages, account[:]); err != nil {
		return mailbox.QuotaUsage{}, mailbox.QuotaUsage{}, err
	}
	return was, is, nil
}

// countUsage adds up the visible messages and the keywords of an account.
func countUsage(c *sqlite3.Conn, account mailbox.AccountID) (u mailbox.QuotaUsage, err error) {
	const messagesQuery = `SELECT coalesce(sum(size), 0), count(*) FROM messages
		WHERE box IN (SELECT box FROM mailboxes WHERE account = (SELECT account FROM accounts WHERE id = ?))`
	const keywordsQuery = `SELECT k.name FROM mailboxes m JOIN keywords k ON k.box = m.box
		WHERE m.account = (SELECT account FROM accounts WHERE id = ?)`
	_, err = row(c, messagesQuery, func(r *sqlite3.Stmt) { u = scanUsage(r) }, account[:])
	if err != nil {
		return u, err
	}
	keywords, err := collect(c, keywordsQuery, firstText, account[:])
	if err != nil {
		return u, err
	}
	hidden, err := countHidden(c, account)
	u.Storage += semantics.KeywordStorage(keywords) - hidden.Storage
	u.Messages -= hidden.Messages
	return u, err
}

// countHidden adds up the hidden messages of an account.
func countHidden(c *sqlite3.Conn, account mailbox.AccountID) (u mailbox.QuotaUsage, err error) {
	const hiddenQuery = `SELECT m.box, h.uids FROM mailboxes m JOIN hidden h ON h.box = m.box
		WHERE m.account = (SELECT account FROM accounts WHERE id = ?)`
	const rangeQuery = `SELECT coalesce(sum(size), 0), count(*) FROM messages WHERE box = ? AND uid BETWEEN ? AND ?`
	add := func(r *sqlite3.Stmt) { u = u.Add(scanUsage(r)) }
	err = rows(c, hiddenQuery, func(r *sqlite3.Stmt) error {
		box := r.Int(0)
		for _, span := range hiddenUIDs(r.Bytes(1)) {
			if _, err := row(c, rangeQuery, add, box, uint32(span.Start), uint32(span.Stop)); err != nil {
				return err
			}
		}
		return nil
	}, account[:])
	return u, err
}

// scanUsage reads a row with a size and a number of messages.
func scanUsage(r *sqlite3.Stmt) mailbox.QuotaUsage {
	return mailbox.QuotaUsage{Storage: r.Int(0), Messages: r.Int(1)}
}
