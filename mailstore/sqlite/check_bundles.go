package sqlite

import (
	"math"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/sqlite/sqlite3"
)

// bundles checks the bundles of all mailboxes, also of deleted ones whose messages are kept.
func (c *checker) bundles() error {
	boxes, err := readAll(c.ctx, c.s, opCheck, `SELECT box FROM bundles EXCEPT SELECT box FROM dead_boxes`, func(r *sqlite3.Stmt) int64 { return r.Int(0) })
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
	if err != errBundle {
		return err
	}
	var repairErr error
	if c.repair {
		repairErr = c.s.write(c.ctx, opCheck, func(t *tx) error { return t.unbundle(box) })
	}
	mended := c.repair && repairErr == nil
	c.found(mended, false, "%s: a bundle differs from its messages; a repair may set some flags back", c.place(box))
	return repairErr
}

// checkBundles returns errBundle unless each bundle agrees with the rows of its messages, and its
// columns with its entries.
func checkBundles(db *sqlite3.Conn, box int64) error {
	var want bundle
	_, err := eachBundle(db, box, allUIDs, mailstore.Filter{}, func(b *bundle) error {
		list, err := rowEntries(db, box, want.last, b.last, math.MaxInt32)
		if err != nil {
			return err
		}
		want = bundle{}
		if err := b.each(func(e *bundleEntry) error {
			if len(list) == 0 {
				return errBundle
			}
			stored := list[0]
			stored.Flags = e.Flags // the row's own flags and ModSeq are out of date
			stored.ModSeq = e.ModSeq
			if stored != *e {
				return errBundle
			}
			want.add(e)
			list = list[1:]
			return nil
		}); err != nil {
			return err
		}
		ok, err := row(db, `SELECT 1 FROM bundles WHERE (`+bundleColumns+`, box) = (?, ?, ?, ?, ?, ?, ?)`, func(*sqlite3.Stmt) {}, want.values(box)...)
		if err == nil && !ok {
			err = errBundle
		}
		return err
	})
	return err
}

// unbundle writes the flags of all readable entries into the rows of their messages, and lets
// maintenance bundle them again. The other messages get back the flags that their rows have,
// but not \Deleted: the user may have removed it since, and the next EXPUNGE would take the message.
func (t *tx) unbundle(num int64) error {
	t.Exec(`UPDATE messages SET flags = flags & ~?2 WHERE box = ?1 AND uid <= (SELECT max(last) FROM bundles WHERE box = ?1)`, num, int(mailbox.Deleted))
	_, err := eachBundle(t.c, num, allUIDs, mailstore.Filter{}, func(old *bundle) error {
		_ = old.each(func(e *bundleEntry) error {
			t.Exec(`UPDATE messages SET flags = ?, keywords = ? WHERE box = ? AND uid = ?`, int(e.Flags.System), e.Flags.Keywords, num, uint32(e.UID))
			return nil
		})
		return nil
	})
	t.Exec(`DELETE FROM bundles WHERE box = ?`, num)
	t.Exec(`INSERT OR IGNORE INTO unbundled (box) VALUES (?)`, num)
	b := new(box)
	live := t.row(boxQuery+`WHERE m.box = ?`, b.scan, num)
	if live {
		c := t.next(b)
		t.setModSeqs(b, c.ModSeq)
		t.reload(b, c)
	}
	return err
}
