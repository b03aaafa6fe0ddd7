package postgres

import (
	"context"
	"fmt"
	"hash/fnv"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// An account is a row of the table accounts.
type account struct {
	num   int64
	id    mailbox.AccountID
	used  mailbox.QuotaUsage
	own   *mailbox.QuotaLimits // nil: the default limits apply
	boxes *int64               // own limit on mailboxes; nil: the default applies
	each  *mailbox.QuotaLimits // limits for each user of the domain, in place of the default limits; nil: none
	// part is the usage that the account may reach under shared limits (see needsPart), or nil if
	// none apply. Its Mailboxes is not used.
	part *mailbox.QuotaLimits

	quotas []string           // names of the shared quotas that apply; the quota of the user's domain need not exist
	add    mailbox.QuotaUsage // usage added by this transaction
	found  bool
}

const accountColumns = `account, id, storage, messages, storage_limit, messages_limit, mailboxes_limit,
	each_storage, each_messages, each_mailboxes, part_storage, part_messages, quotas`

// accountQuery reads accounts. A WHERE clause must follow.
const accountQuery = `SELECT ` + accountColumns + ` FROM accounts `

func (a *account) scan(r records.Row) error { return a.scanWith(r) }

// scanWith reads accountColumns, and further columns into more.
func (a *account) scanWith(r records.Row, more ...any) error {
	var storage, messages, partStorage, partMessages *int64
	var each [3]*int64
	columns := []any{&a.num, records.ID(a.id[:]), &a.used.Storage, &a.used.Messages, &storage, &messages, &a.boxes,
		&each[0], &each[1], &each[2], &partStorage, &partMessages, &a.quotas}
	if err := r.Scan(append(columns, more...)...); err != nil {
		return err
	}
	a.each = limitsOf(each)
	if partStorage != nil && partMessages != nil {
		a.part = &mailbox.QuotaLimits{Storage: *partStorage, Messages: *partMessages}
	}
	if storage != nil && messages != nil {
		a.own = &mailbox.QuotaLimits{Storage: *storage, Messages: *messages}
	}
	a.found = true
	return nil
}

func (s *Store) limits(a *account) mailbox.QuotaLimits {
	l := s.o.DefaultQuota()
	if a.each != nil {
		l = *a.each
	}
	if a.own != nil {
		l.Storage, l.Messages = a.own.Storage, a.own.Messages
		if a.boxes != nil {
			l.Mailboxes = *a.boxes
		}
	}
	return l
}

func (t *tx) scanAccount(r records.Row) error {
	t.acct = new(account)
	return t.acct.scan(r)
}

// account locks an account and returns it.
func (t *tx) account(op string, id mailbox.AccountID) (*account, error) {
	if t.acct != nil && t.acct.id != id && t.acct.add == (mailbox.QuotaUsage{}) {
		t.acct = nil // there is nothing to save
	}
	if t.acct == nil {
		if err := t.Rows(accountQuery+`WHERE id = $1 FOR UPDATE`, t.scanAccount, id[:]); err != nil {
			return nil, err
		}
	}
	if t.acct == nil || t.acct.id != id {
		return nil, refuse(mailbox.NonExistent, op, "no such account")
	}
	return t.acct, nil
}

// terms are the configured limits and settings of all quotas. The columns calm_storage and
// calm_messages depend on them (see calm).
type terms struct {
	limits mailbox.QuotaLimits
	policy mailbox.QuotaPolicy
}

func (s *Store) terms() terms { return terms{s.o.DefaultQuota(), s.o.QuotaPolicy()} }

// stamp returns a number that differs between different terms.
func (q terms) stamp() int64 {
	h := fnv.New64a()
	fmt.Fprint(h, q.limits, q.policy)
	return int64(h.Sum64())
}

// calm returns the stamp, and the highest storage and number of messages that cause neither a
// warning nor a refusal under the default limits.
func (q terms) calm() []any {
	calm := semantics.Calm(q.limits, mailbox.QuotaUsage{}, q.policy.Warnings)
	return []any{q.stamp(), calm.Storage, calm.Messages}
}

// calm returns the end of a statement that changes the usage of an account. This end also records
// how far the usage can rise without a warning or a refusal under the current terms. Up to there,
// messages can be appended without locking the account first (see chargeGuessed). args are the
// arguments from $4 on.
func (t *tx) calm(a *account) (sql string, args []any) {
	q := t.s.terms()
	now := a.used.Add(a.add)
	calm := semantics.Calm(t.s.limits(a), now, q.policy.Warnings)
	if a.part != nil {
		calm.Storage, calm.Messages = min(calm.Storage, a.part.Storage), min(calm.Messages, a.part.Messages)
		if a.add.Storage < 0 { // the part falls with the usage, see saveUsage
			calm.Storage = min(calm.Storage, now.Storage)
		}
		if a.add.Messages < 0 {
			calm.Messages = min(calm.Messages, now.Messages)
		}
	}
	sql = `, calm_storage = $4, calm_messages = $5, calm_terms = $6 WHERE account = $1`
	return sql, []any{calm.Storage, calm.Messages, q.stamp()}
}

// raise adds to the usage of a locked account, and emits warnings.
func (t *tx) raise(a *account, add mailbox.QuotaUsage) {
	now := a.used.Add(a.add)
	t.warn(a, now, now.Add(add))
	a.add = a.add.Add(add)
}

// warn emits a warning for each threshold that an account reaches between two usages.
func (t *tx) warn(a *account, was, now mailbox.QuotaUsage) {
	l := t.s.limits(a)
	t.emitWarnings("", a, mailbox.Quota{Limits: l, Usage: was}, mailbox.Quota{Limits: l, Usage: now})
}

// emitWarnings emits warnings for a quota root of an account.
func (t *tx) emitWarnings(root string, a *account, was, now mailbox.Quota) {
	for _, w := range semantics.Warnings(was, now, t.s.o.QuotaPolicy().Warnings) {
		w.Root = root
		t.Emit(mailbox.Event{Kind: mailbox.EventQuotaWarning, Account: a.id, Warning: w})
	}
}

// charge adds to the usage of b's account, if the account's limits allow this. If the transaction
// relies on a remembered row (a guess, see tx), the statement of chargeGuessed checks the limits
// later.
func (t *tx) charge(op string, b *box, add mailbox.QuotaUsage) error {
	return t.chargeMail(op, b, add, false)
}

// chargeMail is like charge. But if delivery is set, the new messages may exceed the limit once
// (see semantics.Room).
func (t *tx) chargeMail(op string, b *box, add mailbox.QuotaUsage, delivery bool) error {
	if t.guess {
		b.add = b.add.Add(add)
		return nil
	}
	add, t.freed = add.Add(t.freed), mailbox.QuotaUsage{}
	a, err := t.account(op, b.Account)
	if err != nil {
		return err
	}
	now := a.used.Add(a.add)
	if !semantics.Room(t.s.o.QuotaPolicy(), t.s.limits(a), now, b.SpecialUse, delivery).Fits(now, add) {
		return refuse(mailbox.OverQuota, op, "")
	}
	if a.part != nil && !a.part.Fits(now, add) {
		return &mailbox.Error{Kind: mailbox.OverQuota, Op: op, Err: &needsPart{a.id, now.Add(add)}}
	}
	t.raise(a, add)
	return nil
}

// AddMailbox implements records.Tx.
func (t *tx) AddMailbox(op string, _ records.Account, mailboxes int) error {
	a := t.acct
	was, add := mailbox.QuotaUsage{Mailboxes: int64(mailboxes)}, mailbox.QuotaUsage{Mailboxes: 1}
	if !t.s.limits(a).Fits(was, add) {
		return refuse(mailbox.OverQuota, op, "")
	}
	t.warn(a, was, was.Add(add))
	return t.addSharedMailbox(op, a)
}

// A quotaCheck says whether a change is refused if it exceeds a limit.
type quotaCheck bool

const (
	enforceQuota quotaCheck = true
	ignoreQuota  quotaCheck = false
)

// chargeKeywords changes the usage of b's account by the difference between b's keywords and known.
func (t *tx) chargeKeywords(op string, b *box, known []string, check quotaCheck) error {
	add := mailbox.QuotaUsage{Storage: semantics.KeywordStorage(b.keywords) - semantics.KeywordStorage(known)}
	switch {
	case add.Storage == 0:
		return nil
	case check == enforceQuota:
		return t.charge(op, b, add)
	}
	a, err := t.account(op, b.Account)
	if err == nil {
		t.raise(a, add)
	}
	return err
}

// staysCalm is the condition that the usage c can be added to the account a without reaching a
// limit or a warning threshold. Either the account has a record of this (see tx.calm), or only the
// default limits apply. The last three columns of c are those of terms.calm.
const staysCalm = `(a.calm_terms = c.terms
		AND a.storage + c.storage <= a.calm_storage AND a.messages + c.messages <= a.calm_messages
	OR coalesce(a.storage_limit, a.each_storage, a.part_storage) IS NULL
		AND a.storage + c.storage <= c.calm_storage AND a.messages + c.messages <= c.calm_messages)`

// chargeGuessed returns the statement that adds b.add to the usage of an account that is not
// locked. The statement fails unless the account stays calm. Then the requests run again, in a
// transaction that first locks the account. A batch has each account only once.
func (t *tx) chargeGuessed(b *box) stmt {
	const charge = `WITH charged AS (
			UPDATE accounts a SET storage = a.storage + c.storage, messages = a.messages + c.messages
			FROM @rows AS c(account, storage, messages, terms, calm_storage, calm_messages)
			WHERE a.account = c.account AND a.account = ANY(@keys) AND ` + staysCalm + `
			RETURNING 1)
		SELECT starling_must(count(*) = cardinality(@keys)) FROM charged`
	values := append([]any{b.acct, b.add.Storage, b.add.Messages}, t.s.terms().calm()...)
	return rowStmt(charge, values...)
}

// saveUsage returns the statement that writes the changed usage of the locked account.
func (t *tx) saveUsage() stmt {
	const update = `UPDATE accounts SET storage = greatest(storage + $2, 0), messages = messages + $3,
		part_storage = CASE WHEN $2 < 0 AND part_storage > storage + $2
			THEN greatest(storage + $2, 0) ELSE part_storage END,
		part_messages = CASE WHEN $3 < 0 AND part_messages > messages + $3
			THEN messages + $3 ELSE part_messages END`
	calm, calmArgs := t.calm(t.acct)
	args := append([]any{t.acct.num, t.acct.add.Storage, t.acct.add.Messages}, calmArgs...)
	return stmt{SQL: update + calm, Args: args}
}

// mailboxCount counts the mailboxes of an account.
const mailboxCount = `SELECT count(*) FROM mailboxes WHERE account = (SELECT account FROM accounts WHERE id = $1)`

// Quota implements mailstore.Quotas.
func (s *Store) Quota(ctx context.Context, id mailbox.AccountID) (mailbox.Quota, error) {
	var mailboxes int64
	q, err := s.quotaAnd(ctx, id, stmt{SQL: mailboxCount, Args: []any{id[:]}, Scan: records.Into(&mailboxes)})
	q.Usage.Mailboxes = mailboxes
	return q, err
}

// quotaAnd returns the quota of an account, without the number of mailboxes. In the same round trip, it
// runs a further statement.
func (s *Store) quotaAnd(ctx context.Context, id mailbox.AccountID, further stmt) (mailbox.Quota, error) {
	const op = "read quota"
	var a account
	if err := s.read(ctx, op, []stmt{
		{SQL: accountQuery + `WHERE id = $1`, Args: []any{id[:]}, Scan: a.scan},
		further,
	}); err != nil {
		return mailbox.Quota{}, err
	}
	if !a.found {
		return mailbox.Quota{}, refuse(mailbox.NonExistent, op, "no such account")
	}
	return s.quotaOf(&a), nil
}

func (s *Store) quotaOf(a *account) mailbox.Quota {
	return mailbox.Quota{
		Account: a.id,
		Limits:  s.limits(a),
		Own:     a.own != nil,
		Domain:  a.own == nil && a.each != nil,
		Usage:   a.used,
	}
}

// QuotaList implements mailstore.Inventory.
func (s *Store) QuotaList(ctx context.Context) (map[mailbox.AccountID]mailbox.Quota, error) {
	const query = `SELECT ` + accountColumns + `, ` + records.QuotaCounts + ` FROM accounts a`
	all := make(map[mailbox.AccountID]mailbox.Quota)
	scan := func(r records.Row) error {
		var a account
		var kept mailbox.QuotaUsage
		err := a.scanWith(r, &a.used.Mailboxes, &kept.Storage, &kept.Messages)
		q := s.quotaOf(&a)
		q.Kept = kept
		all[a.id] = q
		return err
	}
	return all, s.read(ctx, "list quotas", []stmt{{SQL: query, Scan: scan}})
}

// SetQuota implements records.Tx.
func (t *tx) SetQuota(op string, id mailbox.AccountID, l *mailbox.QuotaLimits) error {
	a, err := t.account(op, id)
	if err != nil {
		return err
	}
	var storage, messages, mailboxes *int64
	if l != nil {
		l = new(l.Over(t.s.limits(a)).Normal())
		storage, messages, mailboxes = &l.Storage, &l.Messages, &l.Mailboxes
	}
	t.Exec(`UPDATE accounts SET storage_limit = $2, messages_limit = $3, mailboxes_limit = $4
		WHERE account = $1`, a.num, storage, messages, mailboxes)
	t.Emit(mailbox.Event{Kind: mailbox.EventQuotaChanged, Account: id})
	was := mailbox.Quota{Limits: t.s.limits(a), Usage: a.used}
	a.own, a.boxes = l, mailboxes
	t.emitWarnings("", a, was, mailbox.Quota{Limits: t.s.limits(a), Usage: a.used})
	return nil
}

// RecountQuota implements mailstore.Quotas.
func (s *Store) RecountQuota(ctx context.Context, id mailbox.AccountID, repair bool) (was, is mailbox.QuotaUsage, err error) {
	was, counted, err := s.recount(ctx, id, repair)
	if err != nil {
		return mailbox.QuotaUsage{}, mailbox.QuotaUsage{}, err
	}
	is = counted.Total()
	// The number of mailboxes is not stored, so it cannot be wrong.
	err = s.rows(ctx, "recount quota", mailboxCount, records.Into(&is.Mailboxes), id[:])
	was.Mailboxes = is.Mailboxes
	return was, is, err
}

// recount is like RecountQuota, but returns the usage by messages and by keywords separately. If
// repair is set, an account with wrong usage is locked and counted again, so that the result is exact
// while mail arrives. Other accounts are not locked.
func (s *Store) recount(ctx context.Context, id mailbox.AccountID, repair bool) (mailbox.QuotaUsage, semantics.Usage, error) {
	const op = "recount quota"
	var was mailbox.QuotaUsage
	var is semantics.Usage
	const count = `SELECT coalesce(sum(size), 0)::bigint, coalesce(sum(messages), 0)::bigint FROM
		(SELECT (SELECT sum(size) FROM messages m WHERE m.account = b.account AND m.box = b.box) AS size,
		(SELECT count(*) FROM messages m WHERE m.account = b.account AND m.box = b.box) AS messages
		FROM mailboxes b WHERE b.account = (SELECT account FROM accounts WHERE id = $1)) AS counted`
	const keywords = `SELECT keywords FROM mailboxes WHERE account = (SELECT account FROM accounts WHERE id = $1)`
	scan := func(r records.Row) error {
		is.Keywords = 0
		return r.Scan(&is.Mail.Storage, &is.Mail.Messages)
	}
	scanKeywords := func(r records.Row) error {
		var names []string
		err := r.Scan(&names)
		is.Keywords += semantics.KeywordStorage(names)
		return err
	}
	var a account
	err := s.readAll(ctx, op, []stmt{
		{SQL: accountQuery + `WHERE id = $1`, Args: []any{id[:]}, Scan: a.scan},
		{SQL: count, Args: []any{id[:]}, Scan: scan},
		{SQL: keywords, Args: []any{id[:]}, Scan: scanKeywords},
	})
	if err == nil && !a.found {
		err = refuse(mailbox.NonExistent, op, "no such account")
	}
	if err != nil || !repair || a.used == is.Total() {
		return a.used, is, err
	}
	err = s.write(ctx, &request{op: op, account: id, run: func(t *tx) error {
		a, err := t.account(op, id)
		if err != nil {
			return err
		}
		was = a.used
		t.read(count, scan, id[:])
		if err := t.Rows(keywords, scanKeywords, id[:]); err != nil || was == is.Total() {
			return err
		}
		total := is.Total()
		t.Exec(`UPDATE accounts SET storage = $2, messages = $3, calm_terms = NULL
			WHERE account = $1`, a.num, total.Storage, total.Messages)
		return nil
	}})
	if err != nil {
		return mailbox.QuotaUsage{}, semantics.Usage{}, err
	}
	return was, is, nil
}
