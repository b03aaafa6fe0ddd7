package postgres

import (
	"fmt"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// isSettled excludes accounts that are arriving from another shard, and removed ones.
const isSettled = `
	AND NOT EXISTS (SELECT FROM arrivals r WHERE r.account = a.account)
	AND NOT EXISTS (SELECT FROM removed_accounts r WHERE r.account = a.account)`

// nameFaults are queries for faults in the tables of users, accounts and mailboxes. Each result row
// has the name or ID of one faulty entry.
var nameFaults = []struct{ what, sql string }{{
	what: "user %s has no account",
	sql: `SELECT name FROM users u
		WHERE NOT EXISTS (SELECT FROM accounts a WHERE a.account = u.account)`,
}, {
	what: "account %s belongs to no user",
	sql: `SELECT encode(id, 'hex') FROM accounts a
		WHERE NOT EXISTS (SELECT FROM users u WHERE u.account = a.account)` + isSettled,
}, {
	what: "%s has no INBOX",
	sql: `SELECT coalesce(
			(SELECT 'user ' || name FROM users u WHERE u.account = a.account),
			'account ' || encode(id, 'hex'))
		FROM accounts a
		WHERE NOT EXISTS (SELECT FROM mailboxes m WHERE m.account = a.account AND m.name = 'INBOX')` + isSettled,
}, {
	what: "mailbox %s has no account",
	sql: `SELECT encode(id, 'hex') FROM mailboxes m
		WHERE NOT EXISTS (SELECT FROM accounts a WHERE a.account = m.account)`,
}, {
	what: "mailbox %s has a higher UIDVALIDITY than its account has assigned",
	sql: `SELECT encode(m.id, 'hex') FROM mailboxes m JOIN accounts a ON a.account = m.account
		WHERE m.uidvalidity > a.uidvalidity`,
}, {
	what: "the name %s belongs to no user",
	sql: `SELECT name FROM names n
		WHERE NOT EXISTS (SELECT FROM users u WHERE u.name = n.username)`,
}, {
	what: "user %s cannot be found by name",
	sql: `SELECT name FROM users u
		WHERE NOT EXISTS (SELECT FROM names n WHERE n.name = u.name AND n.username = u.name)`,
}}

// names runs the queries of nameFaults.
func (c *checker) names() error {
	for _, q := range nameFaults {
		var names []string
		if err := c.read(stmt{SQL: q.sql, Scan: records.Column(&names)}); err != nil {
			return err
		}
		for _, name := range names {
			c.found(q.what, name)
		}
	}
	return nil
}

// ownersQuery finds bodies of an account for which the recorded number of messages is wrong.
const ownersQuery = `WITH owned AS (SELECT body, count(*) AS n FROM messages WHERE account = $1 GROUP BY body),
	every AS (
		SELECT body FROM owned
		UNION SELECT body FROM bodies WHERE account = $1
		UNION SELECT body FROM shared WHERE account = $1)
	SELECT e.body, coalesce(o.n, 0), coalesce(s.owners, 1)
	FROM every e
		LEFT JOIN owned o ON o.body = e.body
		LEFT JOIN shared s ON s.account = $1 AND s.body = e.body
	WHERE coalesce(o.n, 0) <> coalesce(s.owners, 1)
	ORDER BY e.body`

// accounts checks the usage of each account, and how many messages share each of its bodies.
func (c *checker) accounts() error {
	all := pagedQuery[account]{
		sql:     `SELECT account, id FROM accounts WHERE account > $1 ORDER BY account LIMIT $2`,
		keys:    1,
		step:    checkStep,
		columns: func(a *account) []any { return []any{&a.num, records.ID(a.id[:])} },
	}
	return all.each(c, func(a *account) error {
		recorded, counted, err := c.s.recount(c.ctx, a.id, c.repair)
		switch {
		case mailbox.KindOf(err) == mailbox.NonExistent: // removed meanwhile
			return nil
		case err != nil:
			return err
		case !counted.Explains(recorded):
			c.wrong("%s: the usage is %+v, its messages and keywords make %+v",
				c.owner(a.id), recorded, counted.Total())
		}
		return c.owners(a.num, a.id)
	})
}

// shared compares the usage of each shared quota with its accounts.
func (c *checker) shared() error {
	var names []string
	err := c.read(stmt{SQL: `SELECT name FROM quota_faults ORDER BY name`, Scan: records.Column(&names)})
	if err != nil {
		return err
	}
	for _, name := range names {
		c.wrong("quota %s: the recorded usage differs from the sum of its accounts", name)
	}
	if len(names) == 0 || !c.repair {
		return nil
	}
	return c.s.write(c.ctx, &request{op: opCheck, run: func(t *tx) error {
		t.Exec(lockSums)
		t.Exec(correctSums)
		return nil
	}})
}

// owners checks the recorded number of messages that share each body of an account. A repair
// corrects wrong numbers, and removes bodies without a message.
func (c *checker) owners(num int64, id mailbox.AccountID) error {
	type ownership struct{ body, messages, recorded int64 }
	var wrong []ownership
	columns := func(o *ownership) []any { return []any{&o.body, &o.messages, &o.recorded} }
	err := c.read(stmt{SQL: ownersQuery, Args: []any{num}, Scan: records.Collect(&wrong, columns)})
	if err != nil || len(wrong) == 0 {
		return err
	}
	owner := c.owner(id)
	for _, o := range wrong {
		if o.messages == 0 {
			c.wrong("%s: %s has no message", owner, bodyName(o.body))
		} else {
			c.wrong("%s: %s has %d messages, %d are written down", owner, bodyName(o.body), o.messages, o.recorded)
		}
	}
	if !c.repair {
		return nil
	}
	err = c.s.write(c.ctx, &request{op: opCheck, account: id, run: func(t *tx) error {
		_, err := t.account(opCheck, id)
		if err == nil {
			t.countOwners(num)
		}
		return err
	}})
	if mailbox.KindOf(err) == mailbox.NonExistent { // removed or moved meanwhile
		return nil
	}
	return err
}

// owner names the user of an account. It names the account by its ID if there is no such user.
func (c *checker) owner(id mailbox.AccountID) string {
	const query = `SELECT 'user ' || u.name FROM accounts a JOIN users u ON u.account = a.account WHERE a.id = $1`
	owner := "account " + id.String()
	// The fault is reported also without the name.
	_ = c.read(stmt{SQL: query, Args: []any{id[:]}, Scan: records.Into(&owner)})
	return owner
}

// bodyName names a body in findings.
func bodyName(body int64) string {
	box, uid := splitBodyNumber(body)
	return fmt.Sprintf("body %d:%d", box, uid)
}

// leftovers finds rows that belong to a missing mailbox or account, and that maintenance will not
// remove.
func (c *checker) leftovers() error {
	const (
		ofAccount = ` k WHERE k.account = s.account`
		ofMailbox = ofAccount + ` AND k.box = s.box`

		mailboxes = `SELECT FROM mailboxes` + ofMailbox + `
			UNION ALL SELECT FROM dead_boxes` + ofMailbox + `
			UNION ALL SELECT FROM arriving_boxes` + ofMailbox + `
			UNION ALL SELECT FROM kept` + ofMailbox
		accounts = `SELECT FROM accounts` + ofAccount
		// Bodies are removed with the last message of the account.
		withMessages = accounts + ` UNION ALL SELECT FROM messages` + ofAccount
		withDead     = accounts + ` UNION ALL SELECT FROM dead_accounts` + ofAccount
	)
	for _, l := range []leftover{
		{table: "messages", mailbox: true, known: mailboxes},
		{table: "expunged", mailbox: true, known: mailboxes},
		{table: "bodies", known: withMessages},
		{table: "shared", known: withMessages},
		{table: "subscriptions", known: accounts},
		{table: "threads", known: withDead},
	} {
		if err := c.leftover(l); err != nil {
			return err
		}
	}
	return nil
}

// A leftover describes a table that may still have rows of a mailbox or account that no longer
// exists.
type leftover struct {
	table   string
	mailbox bool   // the rows belong to mailboxes, not only to accounts
	known   string // a query that has rows if the mailbox or account in s exists or is being removed
}

// query returns a query that lists the mailboxes or accounts with rows in the table. It reads only
// one row of each.
func (l leftover) query() string {
	// The query has the arguments $1 and $2 also if the key has one column.
	key, box := `account`, `0::bigint`
	start, previous := `$1 + 0 * $2::bigint`, `s.account`
	if l.mailbox {
		key, box = `account, box`, `box`
		start, previous = `$1, $2`, `s.account, s.box`
	}
	firstAfter := func(position string) string {
		return `(SELECT account, ` + box + ` AS box FROM ` + l.table + `
			WHERE (` + key + `) > (` + position + `)
			ORDER BY ` + key + ` LIMIT 1)`
	}
	return `WITH RECURSIVE s AS (` + firstAfter(start) + `
			UNION ALL SELECT n.account, n.box FROM s, LATERAL ` + firstAfter(previous) + ` AS n)
		SELECT s.account, s.box, EXISTS (` + l.known + `) FROM (SELECT * FROM s LIMIT $3) AS s`
}

func (c *checker) leftover(l leftover) error {
	type owner struct {
		acct, num int64
		exists    bool
	}
	all := pagedQuery[owner]{
		sql:     l.query(),
		keys:    2,
		step:    checkStep,
		columns: func(o *owner) []any { return []any{&o.acct, &o.num, &o.exists} },
	}
	return all.each(c, func(o *owner) error {
		if !o.exists {
			c.found("the table %s has rows of account number %d, mailbox number %d, which is gone",
				l.table, o.acct, o.num)
		}
		return nil
	})
}

// kept checks the recorded number and size of kept messages.
func (c *checker) kept() error {
	const query = `SELECT k.account, k.box, k.messages, k.size, m.messages, m.size
		FROM kept k, LATERAL (
			SELECT count(*) AS messages, coalesce(sum(size), 0)::bigint AS size
			FROM messages m WHERE m.account = k.account AND m.box = k.box) AS m
		WHERE k.messages <> m.messages OR k.size <> m.size`
	type fault struct{ acct, box, messages, size, countedMessages, countedSize int64 }
	var faults []fault
	columns := func(f *fault) []any {
		return []any{&f.acct, &f.box, &f.messages, &f.size, &f.countedMessages, &f.countedSize}
	}
	if err := c.read(stmt{SQL: query, Scan: records.Collect(&faults, columns)}); err != nil {
		return err
	}
	for _, f := range faults {
		c.wrong("%s: %d messages with %d bytes are kept, but %d with %d bytes are written down",
			c.place(f.acct, f.box), f.countedMessages, f.countedSize, f.messages, f.size)
		if !c.repair {
			continue
		}
		if err := c.s.write(c.ctx, &request{op: opCheck, run: func(t *tx) error {
			t.Exec(`SELECT 1 FROM accounts WHERE account = $1 FOR UPDATE`, f.acct)
			t.Exec(`UPDATE kept k SET (messages, size) = (
					SELECT count(*), coalesce(sum(size), 0)
					FROM messages m WHERE m.account = k.account AND m.box = k.box)
				WHERE account = $1 AND box = $2`, f.acct, f.box)
			return nil
		}}); err != nil {
			return err
		}
	}
	return nil
}
