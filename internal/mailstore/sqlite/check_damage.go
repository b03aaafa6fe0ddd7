package sqlite

import (
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// isCorrupt reports whether err means that the database is damaged.
func isCorrupt(err error) bool { return mailbox.KindOf(failure("", err)) == mailbox.Corrupt }

// skipDamage reports an error that means damage as a finding, so that the check can go on. It
// returns other errors.
func (c *checker) skipDamage(part string, err error) error {
	if !isCorrupt(err) && !(c.damaged && mailbox.KindOf(err) == mailbox.Unavailable && c.ctx.Err() == nil) {
		return err
	}
	c.foundDamage("%s cannot be checked completely: %v", part, err)
	return nil
}

// foundDamage reports damage of the database file. It ends all repairs: they would take unreadable
// rows for missing ones, and delete their data.
func (c *checker) foundDamage(format string, args ...any) {
	if !c.damaged {
		c.foundLoss("the database is damaged, and cannot be repaired in place: see docs/guides/damaged-store.md")
	}
	c.damaged = true
	c.repair = false
	c.foundLoss(format, args...)
}

// database lets SQLite check the structure of its file.
func (c *checker) database() error {
	list, err := c.s.readAll(c.ctx, opCheck, `PRAGMA integrity_check(100)`, firstText)
	for _, msg := range list {
		if msg != "ok" {
			c.foundDamage("database: %s", msg)
		}
	}
	return err
}

// logs reports the changes that were lost with a damaged write-ahead log.
func (c *checker) logs() error {
	for _, path := range c.s.DamagedLogs() {
		c.foundLoss("the last changes before a crash were lost, because the write-ahead log was damaged or missing; "+
			"delete %s to confirm this", path)
	}
	return nil
}

// detachedBodies returns the bodies without a message, if a message is missing or has a wrong body.
// SQLite does not notice such damage, and one of the bodies may be the last copy of that message.
func detachedBodies(c *sqlite3.Conn) ([]int64, error) {
	const unowned = `SELECT body FROM contents WHERE body NOT IN (SELECT body FROM messages)`
	bodies, err := collect(c, unowned, firstInt)
	if err != nil || len(bodies) == 0 {
		return nil, err
	}
	const wrongMessages = `SELECT 1
		WHERE EXISTS (SELECT 1 FROM messages WHERE body NOT IN (SELECT body FROM contents))
			OR EXISTS (SELECT 1 FROM mailboxes b
				WHERE b.messages > (SELECT count(*) FROM messages m WHERE m.box = b.box))
			OR EXISTS (SELECT 1 FROM messages m GROUP BY m.body
				HAVING count(*) > coalesce((SELECT owners FROM shared s WHERE s.body = m.body), 1))`
	damaged, err := hasRow(c, wrongMessages)
	if err != nil || !damaged {
		return nil, err
	}
	return bodies, nil
}

// references ends a repair that would delete detachedBodies.
func (c *checker) references() error {
	if !c.repair {
		return nil
	}
	detached, err := c.s.readOne(c.ctx, opCheck, detachedBodies)
	if len(detached) > 0 {
		c.foundDamage("messages have lost their bodies, which are still there: nothing is repaired")
	}
	return err
}
