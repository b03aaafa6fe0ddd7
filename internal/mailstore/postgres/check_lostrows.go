package postgres

import "github.com/starling-mail/starling/internal/mailstore/records"

// lostRows ends a repair if a mailbox lacks messages while its account has bodies without one.
// PostgreSQL takes a zeroed page for an empty one, and the bodies may be the last copies.
func (c *checker) lostRows() error {
	if !c.repair {
		return nil
	}
	const query = `SELECT CASE
		WHEN EXISTS (SELECT FROM mailboxes b WHERE b.account = $1
			AND b.messages > (SELECT count(*) FROM messages m WHERE m.account = $1 AND m.box = b.box))
		THEN EXISTS (SELECT body FROM bodies WHERE account = $1
			EXCEPT SELECT body FROM messages WHERE account = $1)
		ELSE false END`
	all := pagedQuery[account]{
		sql:     `SELECT account, id FROM accounts a WHERE account > $1` + isSettled + ` ORDER BY account LIMIT $2`,
		keys:    1,
		step:    checkStep,
		columns: func(a *account) []any { return []any{&a.num, records.ID(a.id[:])} },
	}
	return all.each(c, func(a *account) error {
		var lost bool
		err := c.read(stmt{SQL: query, Args: []any{a.num}, Scan: records.Into(&lost)})
		if err == nil && lost {
			c.repair = false
			c.lost("%s: the database has lost messages whose bodies are still there, so nothing is repaired: "+
				"see docs/guides/damaged-store.md", c.owner(a.id))
		}
		return err
	})
}
