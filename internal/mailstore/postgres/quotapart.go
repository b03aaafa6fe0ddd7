package postgres

import (
	"context"
	"math"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// Each account gets a part of the shared limits (semantics.Pool,
// docs/internals/design/postgresql.md#shared-quotas). So a change locks only its own account,
// unless it needs a larger part.

// needsPart is the cause of a refusal. The change can succeed only after the account's part has
// been raised to the usage in the field want.
type needsPart struct {
	account mailbox.AccountID
	want    mailbox.QuotaUsage
}

func (*needsPart) Error() string { return "the account needs a larger part of a shared quota" }

const (
	// partAttempts limits how often parts are raised or reclaimed for one change. After each
	// attempt, other changes may use the parts up.
	partAttempts = 100
	// reclaimAtOnce is the largest number of accounts that are locked together to reclaim their
	// parts.
	reclaimAtOnce = 1000
)

// raisePart raises an account's part of the shared limits to at least need.want. The error is of
// kind OverQuota if a limit would be exceeded.
func (s *Store) raisePart(ctx context.Context, op string, need *needsPart) error {
	for n := range partAttempts {
		var answer semantics.Answer
		reclaim := n > 0
		err := s.writeOnce(ctx, &request{op: op, run: func(t *tx) (err error) {
			answer, err = t.raisePart(op, need, reclaim)
			return err
		}})
		if err != nil || answer == semantics.Raised {
			return err
		}
	}
	return unavailable(op, need)
}

// raisePart locks the account. If reclaim is set, it also locks other accounts, to reclaim their
// unused parts. The accounts are locked in the order of their numbers. After that, their shared
// quotas are locked in the order of their names.
func (t *tx) raisePart(op string, need *needsPart, reclaim bool) (semantics.Answer, error) {
	var others []int64
	if reclaim {
		const withUnusedParts = `SELECT account FROM accounts
			WHERE quotas && (SELECT quotas FROM accounts WHERE id = $1) AND id <> $1
				AND (part_storage > storage OR part_messages > messages)
			ORDER BY part_storage - storage DESC LIMIT $2`
		if err := t.Rows(withUnusedParts, records.Column(&others), need.account[:], reclaimAtOnce); err != nil {
			return 0, err
		}
	}
	const lockAccounts = accountQuery + `WHERE id = $1 OR account = ANY($2) ORDER BY account FOR UPDATE`
	var a account
	if err := t.Rows(lockAccounts, func(r records.Row) error {
		var locked account
		err := locked.scan(r)
		if locked.id == need.account {
			a = locked
		}
		return err
	}, need.account[:], others); err != nil {
		return 0, err
	}
	switch {
	case !a.found:
		return 0, refuse(mailbox.NonExistent, op, "no such account")
	case a.part == nil || a.part.Fits(mailbox.QuotaUsage{}, need.want): // another request has raised it
		return semantics.Raised, nil
	}
	if len(others) > 0 {
		t.Exec(`UPDATE accounts SET part_storage = storage, part_messages = messages, calm_terms = NULL
			WHERE account = ANY($1)`, others)
	}
	return t.takePart(op, &a, need.want)
}

// takePart locks the shared quotas of a locked account, and raises its part to at least want if all
// of them allow this.
func (t *tx) takePart(op string, a *account, want mailbox.QuotaUsage) (semantics.Answer, error) {
	t.Exec(`SELECT 1 FROM shared_quotas WHERE name = ANY($1) ORDER BY name FOR UPDATE`, a.quotas)
	var pools []sharedPool
	if err := t.Rows(poolQuery, records.Collect(&pools, (*sharedPool).columns), a.quotas); err != nil {
		return 0, err
	}
	// The thresholds are those of the whole limit, so they do not apply to a database's share.
	onlyDatabase := t.s.o.RaiseShare == nil
	var thresholds []int
	if onlyDatabase {
		thresholds = t.s.o.QuotaPolicy().Warnings
	}
	part := mailbox.QuotaLimits{Storage: math.MaxInt64, Messages: math.MaxInt64}
	var warnings []*mailbox.QuotaWarning
	for i := range pools {
		p := &pools[i]
		due, answer := p.raise(a, want, &part, thresholds)
		switch answer {
		case semantics.Refused:
			need := &NeedsShare{Name: p.name, Account: a.id, Want: p.usageWith(a, want)}
			return answer, t.s.needsShare(op, semantics.OverShared(op, p.name), need)
		case semantics.Reclaim:
			return answer, nil
		}
		warnings = append(warnings, due...)
	}
	for _, w := range warnings {
		t.Emit(mailbox.Event{Kind: mailbox.EventQuotaWarning, Account: a.id, Warning: w})
	}
	t.Exec(`UPDATE accounts SET part_storage = $2, part_messages = $3, calm_terms = NULL
		WHERE account = $1`, a.num, part.Storage, part.Messages)
	for _, p := range pools {
		if p.rows > sumRows {
			t.Exec(addUp, []string{p.name})
		}
		if onlyDatabase {
			t.Exec(`UPDATE shared_quotas SET warned_storage = $2, warned_messages = $3
				WHERE name = $1 AND (warned_storage <> $2 OR warned_messages <> $3)`,
				p.name, p.storage.Warned, p.messages.Warned)
		}
	}
	return semantics.Raised, nil
}

// A sharedPool is a shared quota whose row is locked.
type sharedPool struct {
	name              string
	storage, messages semantics.Pool
	rows              int // in quota_sums
}

// poolQuery adds up the parts of shared quotas that accounts have reserved. Run it after the quotas
// were locked: then it includes all parts that others have raised.
const poolQuery = `SELECT q.name,
		CASE WHEN q.storage_limit < 0 THEN -1 ELSE coalesce(q.share_storage, q.storage_limit) END,
		CASE WHEN q.messages_limit < 0 THEN -1 ELSE coalesce(q.share_messages, q.messages_limit) END,
		q.warned_storage, q.warned_messages,
		u.accounts, u.accounts,
		u.storage, u.messages,
		u.part_storage, u.part_messages,
		u.rows
	FROM shared_quotas q, ` + sums + `
	WHERE q.name = ANY($1) ORDER BY q.name`

func (p *sharedPool) columns() []any {
	return []any{
		&p.name,
		&p.storage.Limit, &p.messages.Limit,
		&p.storage.Warned, &p.messages.Warned,
		&p.storage.Holders, &p.messages.Holders,
		&p.storage.Usage, &p.messages.Usage,
		&p.storage.Parts, &p.messages.Parts,
		&p.rows,
	}
}

// usageWith returns the usage of the pool after that of one account has risen to want.
func (p *sharedPool) usageWith(a *account, want mailbox.QuotaUsage) mailbox.QuotaUsage {
	return mailbox.QuotaUsage{
		Storage:  p.storage.Usage + max(want.Storage-a.used.Storage, 0),
		Messages: p.messages.Usage + max(want.Messages-a.used.Messages, 0),
	}
}

// raise decides whether the part of an account can be raised to cover want. If so, it lowers newPart
// to the part that this shared quota allows, and returns the warnings that are due at want.
func (p *sharedPool) raise(
	a *account, want mailbox.QuotaUsage, newPart *mailbox.QuotaLimits, thresholds []int,
) (warnings []*mailbox.QuotaWarning, answer semantics.Answer) {
	for _, r := range []struct {
		resource         string
		pool             *semantics.Pool
		used, part, want int64
		out              *int64
	}{
		{"STORAGE", &p.storage, a.used.Storage, a.part.Storage, want.Storage, &newPart.Storage},
		{"MESSAGE", &p.messages, a.used.Messages, a.part.Messages, want.Messages, &newPart.Messages},
	} {
		raised, warn, answer := r.pool.Raise(r.used, r.part, r.want, thresholds)
		if answer != semantics.Raised {
			return nil, answer
		}
		*r.out = min(*r.out, raised)
		if warn > 0 {
			warnings = append(warnings, &mailbox.QuotaWarning{
				Root:     p.name,
				Resource: r.resource,
				Percent:  warn,
				Usage:    r.pool.Usage - r.used + r.want,
				Limit:    r.pool.Limit,
			})
		}
	}
	return warnings, semantics.Raised
}

// addSharedMailbox checks that the shared quotas of a locked account allow another mailbox. It
// locks those that limit the number of mailboxes, so that two new mailboxes cannot both take the
// last place.
func (t *tx) addSharedMailbox(op string, a *account) error {
	if a.part == nil {
		return nil
	}
	t.Exec(`SELECT 1 FROM shared_quotas WHERE name = ANY($1) AND mailboxes_limit > 0
		ORDER BY name FOR UPDATE`, a.quotas)
	const query = `SELECT q.name, coalesce(q.share_mailboxes, q.mailboxes_limit), u.mailboxes
		FROM shared_quotas q, ` + sums + `
		WHERE q.name = ANY($1) AND q.mailboxes_limit > 0 ORDER BY q.name`
	return t.Rows(query, func(r records.Row) error {
		var name string
		q := mailbox.Quota{Limits: mailbox.Unlimited}
		if err := r.Scan(&name, &q.Limits.Mailboxes, &q.Usage.Mailboxes); err != nil {
			return err
		}
		add := mailbox.QuotaUsage{Mailboxes: 1}
		if q.Usage.Mailboxes >= q.Limits.Mailboxes {
			need := &NeedsShare{Name: name, Account: a.id, Want: q.Usage.Add(add)}
			return t.s.needsShare(op, semantics.OverShared(op, name), need)
		}
		if t.s.o.RaiseShare != nil {
			return nil
		}
		now := q
		now.Usage = q.Usage.Add(add)
		t.emitWarnings(name, a, q, now)
		return nil
	}, a.quotas)
}
