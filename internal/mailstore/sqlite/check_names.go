package sqlite

import (
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

// missingNames describes the mail that nobody can reach, because a row on the way from the user's name
// to the messages is missing. SQLite does not notice such damage.
func missingNames(c *sqlite3.Conn) ([]string, error) {
	const query = `
		SELECT format('user %s cannot be found by name, so nobody can open the mailboxes', name) FROM users u
			WHERE NOT EXISTS (SELECT 1 FROM names n WHERE (n.name, n.username) = (u.name, u.name))
		UNION ALL
		SELECT format('user %s has no account', name) FROM users
			WHERE account NOT IN (SELECT account FROM accounts)
		UNION ALL
		SELECT format('the name %s belongs to no user', name) FROM names
			WHERE username NOT IN (SELECT name FROM users)
		UNION ALL
		SELECT format('mailbox "%s" (number %d) belongs to no user', name, box) FROM mailboxes
			WHERE account NOT IN (SELECT account FROM users UNION ALL SELECT account FROM removed_accounts)
		UNION ALL
		SELECT format('mailbox number %d has messages, but no name', abs(box)) FROM (SELECT DISTINCT box FROM messages)
			WHERE box NOT IN (SELECT box FROM mailboxes WHERE name <> ''
				UNION ALL SELECT box FROM kept
				UNION ALL SELECT box FROM dead_boxes)`
	return collect(c, query, firstText)
}

// names reports missingNames. They end a repair, which would make the counts agree with the loss.
func (c *checker) names() error {
	faults, err := c.s.readOne(c.ctx, opCheck, missingNames)
	for _, fault := range faults {
		c.foundDamage("%s", fault)
	}
	return err
}
