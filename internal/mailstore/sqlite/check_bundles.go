package sqlite

import (
	"errors"
	"math"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// A bundle packs the flags, sizes and dates of consecutive messages into one row, and is the only
// current copy of their flags (bundle.go, docs/internals/design/sqlite.md#bundles). A box is the
// number under which the messages of a mailbox are stored.

// bundles checks the bundles of all boxes. A deleted mailbox keeps its box while its messages can be
// restored; only then does the box move to dead_boxes, which are not checked.
func (c *checker) bundles() error {
	boxes, err := c.s.readAll(c.ctx, opCheck, `SELECT box FROM bundles EXCEPT SELECT box FROM dead_boxes`, firstInt)
	if err != nil {
		return err
	}
	for _, box := range boxes {
		if err := c.bundlesOf(box); err != nil {
			return err
		}
	}
	return nil
}

// bundlesOf checks and repairs the bundles of one box.
func (c *checker) bundlesOf(box int64) error {
	err := c.s.read(c.ctx, opCheck, func(db *sqlite3.Conn) error { return checkBundles(db, box) })
	if !errors.Is(err, errBundle) {
		return err
	}
	var repairErr error
	if c.repair {
		repairErr = c.s.write(c.ctx, opCheck, func(t *tx) error { return t.unbundle(box) })
	}
	c.report(mailstore.Finding{
		What:     c.place(box) + ": a bundle differs from its messages; a repair may set some flags back",
		Repaired: c.repair && repairErr == nil,
	})
	return repairErr
}

// checkBundles returns errBundle unless all bundles of a box are right.
func checkBundles(db *sqlite3.Conn, box int64) error {
	var after imap.UID // the end of the previous bundle
	_, err := eachBundle(db, box, allUIDs, mailstore.Filter{}, func(b *bundle) error {
		err := checkBundle(db, box, after, b)
		after = b.last
		return err
	})
	return err
}

// checkBundle returns errBundle unless the entries of b agree with the rows of the messages above
// the UID after, and the summary columns of b agree with its entries.
func checkBundle(db *sqlite3.Conn, box int64, after imap.UID, b *bundle) error {
	rows, err := rowEntries(db, box, after, b.last, math.MaxInt32)
	if err != nil {
		return err
	}
	var rebuilt bundle
	err = b.each(func(e *bundleEntry) error {
		if len(rows) == 0 {
			return errBundle
		}
		stored := rows[0]
		rows = rows[1:]
		stored.Flags = e.Flags // the row's own flags and ModSeq are out of date
		stored.ModSeq = e.ModSeq
		if stored != *e {
			return errBundle
		}
		rebuilt.add(e)
		return nil
	})
	if err != nil {
		return err
	}
	if len(rows) > 0 {
		return errBundle
	}
	const sameSummary = `SELECT 1 FROM bundles WHERE (` + summaryColumns + `, box) = (?, ?, ?, ?, ?, ?, ?)`
	found, err := hasRow(db, sameSummary, append(rebuilt.summary(), box)...)
	if err == nil && !found {
		return errBundle
	}
	return err
}

// unbundle writes the flags of all readable entries into the rows of their messages, and lets
// maintenance bundle them again. The other messages get back the flags that their rows have,
// but not \Deleted: the user may have removed it since, and the next EXPUNGE would take the message.
// The errors of t.Exec stay in t, and fail the transaction.
func (t *tx) unbundle(num int64) error {
	t.Exec(`UPDATE messages SET flags = flags & ~?2
		WHERE box = ?1 AND uid <= (SELECT max(last) FROM bundles WHERE box = ?1)`,
		num, int(mailbox.Deleted))
	_, err := eachBundle(t.c, num, allUIDs, mailstore.Filter{}, func(old *bundle) error {
		// A damaged bundle is read as far as possible.
		_ = old.each(func(e *bundleEntry) error {
			t.Exec(`UPDATE messages SET flags = ?, keywords = ? WHERE box = ? AND uid = ?`,
				int(e.Flags.System), e.Flags.Keywords, num, uint32(e.UID))
			return nil
		})
		return nil
	})
	if err != nil {
		return err
	}
	t.Exec(`DELETE FROM bundles WHERE box = ?`, num)
	t.Exec(`INSERT OR IGNORE INTO unbundled (box) VALUES (?)`, num)
	b := new(box)
	live := t.row(boxQuery+`WHERE m.box = ?`, b.scan, num)
	if live {
		c := t.next(b)
		t.setModSeqs(b, c.ModSeq)
		t.reload(b, c)
	}
	return nil
}
