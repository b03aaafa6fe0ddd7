package sqlite

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// Copy implements mailstore.Messages.
func (s *Store) Copy(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.transfer(ctx, transfer{op: "copy"}, from, to, uids)
}

// Move implements mailstore.Messages. A move within one mailbox gives the messages new UIDs.
func (s *Store) Move(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.transfer(ctx, transfer{op: "move", move: true}, from, to, uids)
}

// transfer does a Copy or Move: in one transaction, or as a largeCopy if there are many messages.
func (s *Store) transfer(ctx context.Context, x transfer, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	var out mailstore.Copied
	var large bool
	smallLimit := min(s.o.largeCopy-1, s.o.MaxCopy)
	lock := newBoxLock()
	defer s.boxLocks.end(lock)
	err := s.writeFor(ctx, lock, x.op, func(t *tx) error {
		src, dst, err := findEnds(t.c, x.op, from, to)
		if err != nil {
			return err
		}
		const anyFlags = 0
		x.list, err = messageRows(t.c, x.op, src, uids, anyFlags, smallLimit)
		large = mailbox.KindOf(err) == mailbox.Limit && s.o.MaxCopy > smallLimit
		if large {
			t.lockBoxes(src, dst)
			return nil
		}
		if err != nil {
			return err
		}
		out, err = x.run(t, src.num, dst)
		if err != nil {
			return err
		}
		if x.move && len(x.list) > 0 {
			t.remove(src.num, out.Source)
			out.Expunge = x.expunge(t, src)
		}
		return nil
	})
	if err != nil {
		return mailstore.Copied{}, err
	}
	if large {
		l := largeCopy{transfer: x, s: s, lock: lock, from: from, to: to}
		return l.run(ctx, uids)
	}
	return out, nil
}

// A transfer adds copies of messages to a mailbox.
type transfer struct {
	op   string
	move bool                // the originals are removed, so the copies take no quota
	list []semantics.Message // the originals

	// Set by plan.
	known []string // the keywords that the destination has
	copy  semantics.Addition
}

// run does all steps in one transaction. The originals, in the box src, stay.
func (x *transfer) run(t *tx, src int64, dst *box) (out mailstore.Copied, err error) {
	if len(x.list) == 0 {
		return mailstore.Copied{UIDValidity: dst.UIDValidity}, nil
	}
	if err := x.plan(t.s, t.c, dst); err != nil {
		return out, err
	}
	if err := x.charge(t, dst); err != nil {
		return out, err
	}
	share := !x.move // a moved message replaces its original as the owner of the body
	x.writeRows(t, src, dst.num, 0, len(x.list), share)
	return x.conclude(t, dst), nil
}

// plan gives the copies their UIDs and flags.
func (x *transfer) plan(s *Store, c *sqlite3.Conn, dst *box) error {
	m, err := s.rulesToAdd(c, x.op, dst, x.list)
	if err == nil {
		x.known = m.Keywords
		x.copy, err = m.Copy(x.list, x.move)
	}
	return err
}

// charge adds the copies and their new keywords to the usage of the account.
func (x *transfer) charge(t *tx, dst *box) error {
	if x.move {
		return t.setKeywordsOverQuota(dst, x.known, x.copy.Keywords)
	}
	if err := t.charge(x.op, dst, semantics.Charge(1, x.list)); err != nil {
		return err
	}
	return t.setKeywords(x.op, dst, x.known, x.copy.Keywords)
}

// conclude concludes the Change of the destination.
func (x *transfer) conclude(t *tx, dst *box) mailstore.Copied {
	t.conclude(dst, x.copy.Change)
	return mailstore.Copied{
		UIDValidity: dst.UIDValidity,
		Source:      semantics.UIDs(x.list),
		Dest:        x.copy.Change.Added,
		Change:      x.copy.Change,
	}
}

// expunge concludes the Change of the source of a move. Within one mailbox, src must be the pointer
// that conclude has got.
func (x *transfer) expunge(t *tx, src *box) *mailbox.Change {
	c := t.s.rules(x.op, src).Expunge(x.list)
	t.conclude(src, c)
	return c
}

// writeRows writes the rows of the copies from index start up to end, with one statement for
// consecutive originals that have the same flags. If share is true, it counts the copies as further
// owners of their bodies.
func (x *transfer) writeRows(t *tx, src, dst int64, start, end int, share bool) {
	const copyRows = `INSERT INTO messages (box, uid, modseq, created, flags, keywords, saved, size, received, zone, body, thread)
		SELECT ?4, uid - ?2 + ?5, ?6, ?6, ?7, ?8, ?9, size, received, zone, body, thread
		FROM messages WHERE box = ?1 AND uid BETWEEN ?2 AND ?3`
	const shareBodies = `INSERT INTO shared (body, owners)
		SELECT body, 2 FROM messages WHERE box = ? AND uid BETWEEN ? AND ?
		ON CONFLICT (body) DO UPDATE SET owners = owners + 1`
	modseq := int64(x.copy.Change.ModSeq)
	for start < end {
		next := x.endOfRun(start, end)
		first := uint32(x.list[start].UID)
		last := uint32(x.list[next-1].UID)
		m := &x.copy.Messages[start]
		t.Exec(copyRows,
			src, first, last,
			dst, uint32(m.UID), modseq, int(m.Flags.System), m.Flags.Keywords, t.now.Unix())
		if share {
			t.Exec(shareBodies, src, first, last)
		}
		start = next
	}
}

// endOfRun returns the first index after start at which the originals' UIDs have a gap or the
// copies' flags change, at most end.
func (x *transfer) endOfRun(start, end int) int {
	flags := x.copy.Messages[start].Flags
	for i := start + 1; i < end; i++ {
		if x.list[i].UID != x.list[i-1].UID+1 || x.copy.Messages[i].Flags != flags {
			return i
		}
	}
	return end
}
