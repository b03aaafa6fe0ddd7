package sqlite

import (
	"context"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// sliceTime limits the duration of a slice: a short transaction that does a part of a large change.
const sliceTime = 5 * time.Millisecond

// copyStep is the number of messages after which a slice looks at the time.
const copyStep = 200

// A largeCopy is a Copy or Move of many messages. It writes the rows of the copies in several short
// transactions (slices). Meanwhile these rows are hidden, and the lock prevents other changes of
// both mailboxes. The last transaction is small: it reveals the copies and, for a Move, hides the
// originals. Maintenance removes all rows that stay hidden, also after a crash.
type largeCopy struct {
	transfer
	s        *Store
	lock     *boxLock
	from, to mailbox.ID
}

// run does the whole copy.
func (l *largeCopy) run(ctx context.Context, uids imap.UIDSet) (mailstore.Copied, error) {
	var out mailstore.Copied
	defer func() {
		l.s.boxLocks.end(l.lock)
		l.s.clearSoon()
	}()
	if !l.move && l.s.reserve.exhausted() { // a Move is allowed, so that mail can still go to the trash
		return out, mailbox.NoSpace(l.op, nil)
	}
	if err := l.prepare(ctx, uids); err != nil {
		return out, err
	}
	if err := l.write(ctx); err != nil {
		return out, err
	}
	// Other requests may change the mailboxes only after the outcome is known. So the end of ctx
	// does not interrupt this transaction.
	err := l.s.writeFor(context.WithoutCancel(ctx), l.lock, l.op, func(t *tx) (err error) {
		out, err = l.finish(t)
		return err
	})
	if err != nil {
		return mailstore.Copied{}, err
	}
	return out, nil
}

// findEnds finds both mailboxes. Within one mailbox it returns the same pointer twice.
func findEnds(c *sqlite3.Conn, op string, from, to mailbox.ID) (src, dst *box, err error) {
	s, err := findBox(c, op, from)
	if err != nil || to == from {
		return &s, &s, err
	}
	d, err := findBox(c, op, to)
	if err == nil && s.acct != d.acct {
		err = refuse(mailbox.Cannot, op, "the mailboxes belong to different accounts")
	}
	return &s, &d, err
}

// prepare reads the messages without the writer, and refuses a copy that cannot succeed.
func (l *largeCopy) prepare(ctx context.Context, uids imap.UIDSet) error {
	return l.s.read(ctx, l.op, func(c *sqlite3.Conn) error {
		src, dst, err := findEnds(c, l.op, l.from, l.to)
		if err != nil {
			return err
		}
		l.list, err = messageRows(c, l.op, src, uids, 0, l.s.o.MaxCopy)
		if err != nil {
			return err
		}
		if err := l.plan(l.s, c, dst); err != nil || l.move {
			return err
		}
		add := semantics.Charge(1, l.list)
		add = add.Add(keywordUsage(l.known, l.copy.Keywords))
		_, _, err = l.s.fits(c, l.op, dst, add, false)
		return err
	})
}

// write writes the hidden rows of the copies, in several short transactions (slices).
func (l *largeCopy) write(ctx context.Context) error {
	for done := 0; done < len(l.list); {
		l.s.wal.pace(len(l.list))
		var next int // separate from done, because a transaction that was rolled back may run again
		err := l.s.writeFor(ctx, l.lock, l.op, func(t *tx) (err error) {
			next, err = l.writeSlice(t, done)
			return err
		})
		if err != nil {
			return err
		}
		done = next
	}
	return nil
}

// writeSlice writes copies for a short time, beginning at an index. It returns the next index.
func (l *largeCopy) writeSlice(t *tx, index int) (int, error) {
	src, dst, err := findEnds(t.c, l.op, l.from, l.to)
	if err != nil {
		return 0, err
	}
	if index == 0 {
		t.hide(dst, l.copy.Change.Added)
	}
	began := time.Now()
	for index < len(l.list) && time.Since(began) < sliceTime {
		end := min(index+copyStep, len(l.list))
		l.writeRows(t, src.num, dst.num, index, end, true)
		index = end
	}
	return index, nil
}

// finish makes the copies visible. For a Move, it also hides the originals.
func (l *largeCopy) finish(t *tx) (out mailstore.Copied, err error) {
	src, dst, err := findEnds(t.c, l.op, l.from, l.to)
	if err != nil {
		return out, err
	}
	c := l.copy.Change
	if dst.Counts.UIDNext > c.Added[0].Start || dst.ModSeq != c.Prev {
		return out, refuse(mailbox.Unavailable, l.op, "another change used the planned UIDs")
	}
	if err := l.charge(t, dst); err != nil {
		return out, err
	}
	t.reveal(dst, c.Added)
	out = l.conclude(t, dst)
	if l.move {
		t.hide(src, out.Source)
		out.Expunge = l.expunge(t, src)
	}
	return out, nil
}
