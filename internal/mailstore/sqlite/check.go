package sqlite

import (
	"context"
	"fmt"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// A checker is one run of Check.
type checker struct {
	s      *Store
	ctx    context.Context
	repair bool
	report func(mailstore.Finding)

	damaged bool // SQLite has found damage in its file
}

const opCheck = "check store"

// Check implements mailstore.Operation. It always reads every body. The store may be in use
// meanwhile: each mailbox is checked in one snapshot. Before a repair, the mailbox is checked again
// while other changes of it wait.
//
// A repair corrects figures (counts, UIDNEXT, quotas, the number of messages that share a body) and
// removes bodies without a message. It puts blobs without a message in quarantine. Messages that
// are damaged or lack their body are reported as lost, and stay unchanged.
func (s *Store) Check(ctx context.Context, o mailstore.CheckOptions, report func(mailstore.Finding)) error {
	c := &checker{s: s, ctx: ctx, repair: o.Repair, report: report}
	steps := []struct {
		part string
		run  func() error
	}{
		{"the logs", c.logs},
		{"the database", c.database},
		{"the names of users and mailboxes", c.names},
		{"the references to bodies", c.references},
		{"the bundles", c.bundles}, // before the mailboxes, whose counts a repair of bundles may change
		{"the mailboxes", c.mailboxes},
		{"the deleted messages", c.kept},
		{"the owners of bodies", c.owners},
		{"the bodies without a message", c.strays},
		{"the bodies", c.contents},
		{"the blobs", c.blobs},
		{"the accounts", c.accounts},
		{"the shared quotas", c.shared},
	}
	for _, step := range steps {
		if err := c.skipDamage(step.part, step.run()); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return unavailable(opCheck, err)
		}
	}
	// The steps have read the open files, which may no longer be those in the data directory.
	if fault := s.checkFiles(); fault != nil {
		report(mailstore.Finding{What: fault.Error()})
	}
	return nil
}

// foundFault reports a fault that a repair corrects.
func (c *checker) foundFault(format string, args ...any) {
	c.report(mailstore.Finding{What: fmt.Sprintf(format, args...), Repaired: c.repair})
}

// foundLoss reports lost or damaged mail, which no repair brings back.
func (c *checker) foundLoss(format string, args ...any) {
	c.report(mailstore.Finding{What: fmt.Sprintf(format, args...), Lost: true})
}

// rows runs a query in a snapshot of its own.
func (c *checker) rows(sql string, scan func(*sqlite3.Stmt) error, args ...any) error {
	return c.s.read(c.ctx, opCheck, func(db *sqlite3.Conn) error { return rows(db, sql, scan, args...) })
}

// lookUpNames passes the first row of a query to scan. It ignores errors, because a fault is also
// worth reporting without names.
func (c *checker) lookUpNames(sql string, scan func(*sqlite3.Stmt), args ...any) {
	_ = c.s.read(c.ctx, opCheck, func(db *sqlite3.Conn) error {
		_, err := row(db, sql, scan, args...)
		return err
	})
}

// owner names the user of an account. It names the account by its ID if there is no such user.
func (c *checker) owner(id mailbox.AccountID) string {
	const query = `SELECT u.name FROM accounts a JOIN users u ON u.account = a.account WHERE a.id = ?`
	owner := "account " + id.String()
	c.lookUpNames(query, func(r *sqlite3.Stmt) { owner = "user " + r.Text(0) }, id[:])
	return owner
}

// place names the mailbox and the user of a value of messages.box, as far as they are known.
func (c *checker) place(box int64) string {
	const query = `SELECT u.name, x.name FROM (
		SELECT account, name FROM mailboxes WHERE box = ?1
		UNION ALL SELECT account, name FROM kept WHERE box = ?1 AND name IS NOT NULL
		) x JOIN users u ON u.account = x.account`
	number := max(box, -box) // expunged messages are kept under the negative number
	place := fmt.Sprintf("mailbox number %d", number)
	c.lookUpNames(query, func(r *sqlite3.Stmt) {
		place = fmt.Sprintf("mailbox %q of user %s", r.Text(1), r.Text(0))
	}, number)
	return place
}

// mailboxes compares the recorded state of each mailbox with its messages and its expunge log.
func (c *checker) mailboxes() error {
	type entry struct {
		id  mailbox.ID
		box int64
	}
	scan := func(r *sqlite3.Stmt) entry { return entry{firstID[mailbox.ID](r), r.Int(1)} }
	boxes, err := c.s.readAll(c.ctx, opCheck, `SELECT id, box FROM mailboxes ORDER BY account, name`, scan)
	if err != nil {
		return err
	}
	for _, b := range boxes {
		err := c.mailbox(b.id)
		// A mailbox may be deleted meanwhile, and damaged bundles are already reported.
		if err == nil || err == errBundle || mailbox.KindOf(err) == mailbox.NonExistent {
			continue
		}
		if err := c.skipDamage(c.place(b.box), err); err != nil {
			return err
		}
	}
	return nil
}

// accounts compares each account's usage with its messages and keywords.
func (c *checker) accounts() error {
	ids, err := c.s.readAll(c.ctx, opCheck, `SELECT id FROM accounts ORDER BY account`, firstID[mailbox.AccountID])
	if err != nil {
		return err
	}
	for _, id := range ids {
		was, is, err := c.s.RecountQuota(c.ctx, id, c.repair)
		if mailbox.KindOf(err) == mailbox.NonExistent { // removed meanwhile
			continue
		}
		if err != nil {
			return err
		}
		if was != is {
			c.foundFault("%s: the usage is %+v, but the messages and keywords add up to %+v", c.owner(id), was, is)
		}
	}
	return nil
}

// wrongSums finds the shared quotas whose recorded usage differs from the sum of the usages of
// their accounts.
const wrongSums = `SELECT q.name, s.storage, s.messages, s.mailboxes, s.accounts
	FROM shared_quotas q, (
		SELECT n.name,
			coalesce(sum(a.storage), 0) AS storage,
			coalesce(sum(a.messages), 0) AS messages,
			coalesce(sum((SELECT count(*) FROM mailboxes b WHERE b.account = a.account)), 0) AS mailboxes,
			count(a.account) AS accounts
		FROM shared_quotas n
		LEFT JOIN quota_members m ON m.name = n.name
		LEFT JOIN accounts a ON a.account = m.account
		GROUP BY n.name) AS s
	WHERE s.name = q.name
		AND (q.storage, q.messages, q.mailboxes, q.accounts) <> (s.storage, s.messages, s.mailboxes, s.accounts)`

// shared compares the usage of each shared quota with its accounts. Triggers of the database update
// this usage, so it is wrong only after a fault of the database.
func (c *checker) shared() error {
	wrong, err := c.s.readAll(c.ctx, opCheck, wrongSums, firstText)
	if err != nil || len(wrong) == 0 {
		return err
	}
	if c.repair {
		const correct = `UPDATE shared_quotas
			SET storage = s.storage, messages = s.messages, mailboxes = s.mailboxes, accounts = s.accounts
			FROM (` + wrongSums + `) AS s
			WHERE s.name = shared_quotas.name`
		if err := c.s.exec(c.ctx, opCheck, correct); err != nil {
			return err
		}
	}
	for _, name := range wrong {
		c.foundFault("quota %s: the recorded usage differs from the sum of its accounts", name)
	}
	return nil
}

// wrongKept finds rows of the table kept with a wrong number or size of messages. It leaves out
// mailboxes with hidden messages, which maintenance still has to remove.
const wrongKept = `SELECT k.box, k.messages, k.size, count(m.uid) AS is_messages, coalesce(sum(m.size), 0) AS is_size
	FROM kept k LEFT JOIN messages m ON m.box = k.box
	WHERE k.box NOT IN (SELECT box FROM hidden)
	GROUP BY k.box
	HAVING k.messages <> is_messages OR k.size <> is_size`

// kept checks the recorded number and size of kept messages.
func (c *checker) kept() error {
	type fault struct {
		box               int64
		recorded, counted mailbox.QuotaUsage
	}
	list, err := c.s.readAll(c.ctx, opCheck, wrongKept, func(r *sqlite3.Stmt) fault {
		return fault{
			box:      r.Int(0),
			recorded: mailbox.QuotaUsage{Messages: r.Int(1), Storage: r.Int(2)},
			counted:  mailbox.QuotaUsage{Messages: r.Int(3), Storage: r.Int(4)},
		}
	})
	if err != nil {
		return err
	}
	for _, f := range list {
		if c.repair {
			// Messages may have been added and removed since, but the difference is the same.
			const correct = `UPDATE kept SET messages = messages + ?, size = size + ? WHERE box = ?`
			messages := f.counted.Messages - f.recorded.Messages
			size := f.counted.Storage - f.recorded.Storage
			if err := c.s.exec(c.ctx, opCheck, correct, messages, size, f.box); err != nil {
				return err
			}
		}
		c.foundFault("deleted messages of %s: %d with %d bytes are kept, but %d with %d bytes are written down",
			c.place(f.box), f.counted.Messages, f.counted.Storage, f.recorded.Messages, f.recorded.Storage)
	}
	return nil
}
