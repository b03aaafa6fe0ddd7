package sqlite

import (
	"context"
	"math"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/rules"
	"github.com/starling-mail/starling/mailstore/sqlite/sqlite3"
)

// UpdateFlags implements mailstore.Messages.
func (s *Store) UpdateFlags(ctx context.Context, id mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate) (mailstore.Flagged, error) {
	const op = "store flags"
	s.log.pace(int(min(uidset.Count(uids), manyMessages)))
	return writeOne(ctx, s, op, func(t *tx) (mailstore.Flagged, error) { return t.updateFlags(op, id, uids, u) })
}

func (t *tx) updateFlags(op string, id mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate) (out mailstore.Flagged, err error) {
	found, err := findBox(t.c, op, id)
	if err != nil {
		return out, err
	}
	b := &found
	m := t.s.rules(op, b)
	if u.Flags.Keywords != "" {
		if m.Keywords, err = keywordList(t.c, b.num); err != nil {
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
	if err := t.addKeywords(op, b, len(m.Keywords), keywords, false); err != nil {
		return out, err
	}
	rest := t.rewrite(b.num, uids, func(e *bundleEntry) bool {
		for i := range out.Change.Flags {
			if f := &out.Change.Flags[i]; f.User.IsZero() && f.UIDs.Contains(e.UID) {
				e.Flags, e.ModSeq = f.Flags, out.Change.ModSeq
				break
			}
		}
		return true
	})
	for _, f := range out.Change.Flags {
		if !f.User.IsZero() {
			t.setSeen(b, f, out.Change.ModSeq)
			continue
		}
		for _, r := range uidset.Intersect(f.UIDs, rest) {
			t.Exec(`UPDATE messages SET flags = ?, keywords = ?, modseq = ? WHERE box = ? AND uid BETWEEN ? AND ?`,
				int(f.Flags.System), f.Flags.Keywords, int64(out.Change.ModSeq), b.num, uint32(r.Start), uint32(r.Stop))
		}
	}
	t.conclude(b, out.Change)
	return out, nil
}

// messageRows reads the messages with these UIDs that have all flags in the parameter with, in
// ascending order of UID. It leaves out hidden messages. If there are more than limit messages, the
// error is of kind Limit.
func messageRows(c *sqlite3.Conn, op string, b *box, uids imap.UIDSet, with mailbox.SystemFlags, limit int) (list []rules.Message, err error) {
	list = make([]rules.Message, 0, min(uidset.Count(uids), b.Counts.Messages, mailstore.ChunkSize))
	err = b.each(c, uids, mailstore.Filter{With: with}, func(e *bundleEntry) error {
		if len(list) == limit {
			return refuse(mailbox.Limit, op, "too many messages at once")
		}
		list = append(list, e.Message)
		return nil
	})
	return list, err
}
