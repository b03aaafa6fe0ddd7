package sqlite

import (
	"cmp"
	"context"
	"math"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/rules"
	"github.com/starling-mail/starling/mailstore/sqlite/sqlite3"
)

// takeCensus counts the messages of a mailbox and reads its expunge log.
func takeCensus(db *sqlite3.Conn, b *box) (*rules.Census, error) {
	n := new(rules.Census)
	if err := b.each(db, allUIDs, mailstore.Filter{}, func(e *entry) error {
		uidset.Add(&n.Live, e.UID)
		n.Highest, n.ModSeq = e.UID, max(n.ModSeq, e.ModSeq)
		rules.Count(&n.Counts, 1, e.Size, e.Flags.System)
		return nil
	}); err != nil {
		return nil, err
	}
	// A body's number contains the UID of the message with which it was stored. Copies of that
	// message may still have the body. So its UID counts as used: a new message with the same UID
	// could not be stored.
	if _, err := row(db, `SELECT coalesce(max(body), 0) FROM contents WHERE body BETWEEN ?1 << 32 AND ?1 << 32 | ?2`,
		func(r *sqlite3.Stmt) { n.Highest = max(n.Highest, imap.UID(r.Int(0)&maxUID)) }, b.num, int64(maxUID)); err != nil {
		return nil, err
	}
	return n, rows(db, `SELECT modseq, uids FROM expunged WHERE box = ? ORDER BY modseq`, func(r *sqlite3.Stmt) error {
		n.Expunged(mailbox.ModSeq(r.Int(0)), r.Bytes(1), b.ModSeq)
		return nil
	}, b.num)
}

// mailbox checks one mailbox in one snapshot. If the Check includes repairs, it also repairs the
// mailbox.
func (c *checker) mailbox(id mailbox.ID) error {
	var b box
	var n *rules.Census
	look := func(db *sqlite3.Conn) (err error) {
		if b, err = findBox(db, opCheck, id); err == nil {
			n, err = takeCensus(db, &b)
		}
		return err
	}
	if err := c.s.read(c.ctx, opCheck, look); err != nil {
		return err
	}
	faults := n.Faults(b.Counts, b.ModSeq, b.floor)
	if len(faults) > 0 && c.repair {
		if err := c.mend(id, look, func(t *tx) error {
			b, err := findBox(t.c, opCheck, id) // again, as AdoptUIDs may have raised UIDNEXT
			if err == nil && len(n.Faults(b.Counts, b.ModSeq, b.floor)) > 0 {
				t.mendBox(&b, n)
			}
			return err
		}); err != nil {
			return err
		}
	}
	for _, f := range faults {
		c.found(c.repair, false, "mailbox %q of %s: %s", b.Name, c.owner(b.Account), f)
	}
	return c.sizes(b.num)
}

// mend takes a hold, which prevents changes of the mailbox. Then it checks the mailbox again with
// the function look, and repairs it with the function mend. The check takes a while, so it does not
// run in the writer's goroutine.
func (c *checker) mend(id mailbox.ID, look func(*sqlite3.Conn) error, mend func(*tx) error) error {
	h := &hold{done: make(chan struct{})}
	defer c.s.holds.end(h)
	if err := c.s.writeFor(c.ctx, h, opCheck, func(t *tx) error {
		b, err := findBox(t.c, opCheck, id)
		if err == nil {
			t.hold(&b, &b)
		}
		return err
	}); err != nil {
		return err
	}
	if err := c.s.read(c.ctx, opCheck, look); err != nil {
		return err
	}
	return c.s.writeFor(context.WithoutCancel(c.ctx), h, opCheck, mend)
}

// mendBox corrects the figures of a mailbox and empties its expunge log. It emits a truncated
// Change, which makes all trackers reload the mailbox.
func (t *tx) mendBox(b *box, n *rules.Census) {
	n.Counts.UIDNext = b.Counts.UIDNext
	if n.Highest >= b.Counts.UIDNext { // clients may have seen higher UIDs since
		n.Counts.UIDNext = imap.UID(min(int64(n.Highest)+1+uidJump, maxUID))
	}
	b.Counts = n.Counts
	// The highest ModSeq that clients may know: each Change has left its ModSeq in one of these.
	told := max(b.ModSeq, n.ModSeq, n.Logged, b.floor)
	if told > b.ModSeq {
		b.ModSeq = told + modseqJump
		// Later changes may have reused ModSeqs that clients had already seen. So all messages
		// count as changed.
		t.setModSeqs(b, b.ModSeq)
	}
	c := t.next(b)
	c.Prev = told
	t.Exec(`DELETE FROM expunged WHERE box = ?`, b.num)
	t.reload(b, c)
}

// bundles checks the bundles of all mailboxes, also of deleted ones whose messages are kept.
func (c *checker) bundles() error {
	boxes, err := readAll(c.ctx, c.s, opCheck, `SELECT box FROM bundles EXCEPT SELECT box FROM dead_boxes`, func(r *sqlite3.Stmt) int64 { return r.Int(0) })
	for i := 0; i < len(boxes) && err == nil; i++ {
		b := box{num: boxes[i], Info: mailstore.Info{Name: "(deleted)"}}
		if err = c.s.read(c.ctx, opCheck, func(db *sqlite3.Conn) error {
			_, err := row(db, boxQuery+`WHERE m.box = ?`, b.scan, b.num)
			return cmp.Or(err, checkBundles(db, b.num))
		}); err != errBundle {
			continue
		}
		if err = nil; c.repair {
			err = c.s.write(c.ctx, opCheck, func(t *tx) error { return t.unbundle(boxes[i]) })
		}
		c.found(c.repair && err == nil, false, "mailbox %q of %s: a bundle differs from its messages; a repair may set some flags back", b.Name, c.owner(b.Account))
	}
	return err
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
		if err := b.each(func(e *entry) error {
			if len(list) == 0 {
				return errBundle
			}
			if list[0].Flags, list[0].ModSeq = e.Flags, e.ModSeq; list[0] != *e {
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
		_ = old.each(func(e *entry) error {
			t.Exec(`UPDATE messages SET flags = ?, keywords = ? WHERE box = ? AND uid = ?`, int(e.Flags.System), e.Flags.Keywords, num, uint32(e.UID))
			return nil
		})
		return nil
	})
	t.Exec(`DELETE FROM bundles WHERE box = ?`, num)
	t.Exec(`INSERT OR IGNORE INTO unbundled (box) VALUES (?)`, num)
	if b := new(box); t.row(boxQuery+`WHERE m.box = ?`, b.scan, num) {
		c := t.next(b)
		t.setModSeqs(b, c.ModSeq)
		t.reload(b, c)
	}
	return err
}
