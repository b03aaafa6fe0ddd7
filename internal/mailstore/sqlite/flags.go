package sqlite

import (
	"context"
	"math"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// UpdateFlags implements mailstore.Messages.
func (s *Store) UpdateFlags(ctx context.Context, id mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate) (mailstore.Flagged, error) {
	const op = "store flags"
	s.wal.pace(int(min(uidset.Count(uids), manyMessages)))
	return s.writeOne(ctx, op, func(t *tx) (mailstore.Flagged, error) { return t.updateFlags(op, id, uids, u) })
}

func (t *tx) updateFlags(op string, id mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate) (out mailstore.Flagged, err error) {
	found, err := findBox(t.c, op, id)
	if err != nil {
		return out, err
	}
	b := &found
	m := t.s.rules(op, b)
	if u.Flags.Keywords != "" {
		if err := b.readKeywords(t.c, &m); err != nil {
			return out, err
		}
	}
	list, err := messageRows(t.c, op, b, uids, 0, math.MaxInt)
	if err != nil {
		return out, err
	}
	if b.PrivateSeen && !u.Guest.IsZero() {
		if m.GuestSeen, err = guestSeen(t.c, b.num, u.Guest, uids); err != nil {
			return out, err
		}
	}
	out, keywords, err := m.UpdateFlags(list, u)
	if err != nil || out.Change == nil {
		return out, err
	}
	if err := t.setKeywordsOverQuota(b, m.Keywords, keywords); err != nil {
		return out, err
	}
	t.writeFlags(b, uids, out.Change)
	t.conclude(b, out.Change)
	return out, nil
}

// writeFlags writes the flags of a Change that concerns only messages of uids. Common flags go into
// the bundle of a message, or into its row if it has none.
func (t *tx) writeFlags(b *box, uids imap.UIDSet, c *mailbox.Change) {
	const update = `UPDATE messages SET flags = ?, keywords = ?, modseq = ? WHERE box = ? AND uid BETWEEN ? AND ?`
	unbundled := t.editBundles(b.num, uids, func(e *bundleEntry) (keep bool) {
		for i := range c.Flags {
			f := &c.Flags[i]
			if f.User.IsZero() && f.UIDs.Contains(e.UID) {
				e.Flags = f.Flags
				e.ModSeq = c.ModSeq
				break
			}
		}
		return true
	})
	for _, f := range c.Flags {
		if !f.User.IsZero() {
			t.setSeen(b, f, c.ModSeq)
			continue
		}
		for _, r := range uidset.Intersect(f.UIDs, unbundled) {
			t.Exec(update, int(f.Flags.System), f.Flags.Keywords, int64(c.ModSeq), b.num, uint32(r.Start), uint32(r.Stop))
		}
	}
}

// messageRows reads the messages of uids that have all required flags, in ascending order of UID.
// It leaves out hidden messages. If there are more than limit messages, the error is of kind Limit.
func messageRows(
	c *sqlite3.Conn, op string, b *box, uids imap.UIDSet, required mailbox.SystemFlags, limit int,
) ([]semantics.Message, error) {
	list := make([]semantics.Message, 0, min(uidset.Count(uids), b.Counts.Messages, mailstore.ChunkSize))
	err := b.eachMessage(c, uids, mailstore.Filter{With: required}, func(e *bundleEntry) error {
		if len(list) == limit {
			return refuse(mailbox.Limit, op, "too many messages at once")
		}
		list = append(list, e.Message)
		return nil
	})
	return list, err
}
