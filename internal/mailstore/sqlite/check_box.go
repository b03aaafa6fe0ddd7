package sqlite

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// takeCensus counts the messages of a mailbox and reads its expunge log.
func takeCensus(db *sqlite3.Conn, b *box) (*semantics.Census, error) {
	n := new(semantics.Census)
	err := b.eachMessage(db, allUIDs, mailstore.Filter{}, func(e *bundleEntry) error {
		uidset.Add(&n.Live, e.UID)
		n.Highest = e.UID
		n.ModSeq = max(n.ModSeq, e.ModSeq)
		semantics.Count(&n.Counts, 1, e.Size, e.Flags.System)
		return nil
	})
	if err != nil {
		return nil, err
	}
	// A body's number contains the UID of the message with which it was stored. Copies of that
	// message may still have the body. So its UID counts as used: a new message with the same UID
	// could not be stored.
	const lastBodyQuery = `SELECT coalesce(max(body), 0) FROM contents WHERE body BETWEEN ? AND ?`
	lastBody, err := integer(db, lastBodyQuery, bodyNumber(b.num, 0), bodyNumber(b.num, maxUID))
	if err != nil {
		return nil, err
	}
	_, uid := bodyOrigin(lastBody)
	n.Highest = max(n.Highest, uid)

	err = rows(db, `SELECT modseq, uids FROM expunged WHERE box = ? ORDER BY modseq`, func(r *sqlite3.Stmt) error {
		n.Expunged(mailbox.ModSeq(r.Int(0)), r.Bytes(1), b.ModSeq)
		return nil
	}, b.num)
	return n, err
}

// census reads the recorded state of a mailbox and takes its census, in one snapshot.
func (c *checker) census(id mailbox.ID) (b box, n *semantics.Census, err error) {
	err = c.s.read(c.ctx, opCheck, func(db *sqlite3.Conn) (err error) {
		b, err = findBox(db, opCheck, id)
		if err != nil {
			return err
		}
		n, err = takeCensus(db, &b)
		return err
	})
	return b, n, err
}

// mailbox checks one mailbox. If the Check includes repairs, it also repairs the mailbox.
func (c *checker) mailbox(id mailbox.ID) error {
	b, n, err := c.census(id)
	if err != nil {
		return err
	}
	faults := n.Faults(b.Counts, b.ModSeq, b.floor)
	if len(faults) > 0 && c.repair {
		if err := c.repairBox(id); err != nil {
			return err
		}
	}
	for _, f := range faults {
		c.foundFault("mailbox %q of %s: %s", b.Name, c.owner(b.Account), f)
	}
	return c.sizes(b.num)
}

// repairBox locks a mailbox against changes, takes its census again and repairs it. The census takes a
// while, so it does not run in the writer's goroutine.
func (c *checker) repairBox(id mailbox.ID) error {
	lock := newBoxLock()
	defer c.s.boxLocks.end(lock)
	err := c.s.writeFor(c.ctx, lock, opCheck, func(t *tx) error {
		b, err := findBox(t.c, opCheck, id)
		if err == nil {
			t.lockBoxes(&b, &b)
		}
		return err
	})
	if err != nil {
		return err
	}
	_, n, err := c.census(id)
	if err != nil {
		return err
	}
	return c.s.writeFor(context.WithoutCancel(c.ctx), lock, opCheck, func(t *tx) error {
		b, err := findBox(t.c, opCheck, id) // again, as AdoptUIDs may have raised UIDNEXT
		if err == nil && len(n.Faults(b.Counts, b.ModSeq, b.floor)) > 0 {
			t.mendBox(&b, n)
		}
		return err
	})
}

// mendBox corrects the figures of a mailbox and empties its expunge log. It emits a truncated
// Change, which makes all trackers reload the mailbox.
func (t *tx) mendBox(b *box, n *semantics.Census) {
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
