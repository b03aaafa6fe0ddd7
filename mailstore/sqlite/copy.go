package sqlite

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/rules"
)

// Copy implements mailstore.Messages.
func (s *Store) Copy(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.transfer(ctx, "copy", from, to, uids, false)
}

// Move implements mailstore.Messages. A move within one mailbox gives the messages new UIDs.
func (s *Store) Move(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.transfer(ctx, "move", from, to, uids, true)
}

func (s *Store) transfer(ctx context.Context, op string, from, to mailbox.ID, uids imap.UIDSet, move bool) (mailstore.Copied, error) {
	var out mailstore.Copied
	large, limit := false, min(s.o.largeCopy-1, s.o.MaxCopy)
	h := &hold{done: make(chan struct{})}
	defer s.holds.end(h)
	if err := s.writeFor(ctx, h, op, func(t *tx) error {
		src, dst, err := findEnds(t.c, op, from, to)
		if err != nil {
			return err
		}
		list, err := messageRows(t.c, op, src, uids, 0, limit)
		if large = mailbox.KindOf(err) == mailbox.Limit && s.o.MaxCopy > limit; large {
			t.hold(src, dst)
			return nil
		}
		if err == nil {
			out, err = t.transfer(op, src, dst, list, move)
		}
		return err
	}); err != nil {
		return mailstore.Copied{}, err
	}
	if large {
		return (&largeCopy{s: s, h: h, op: op, from: from, to: to, move: move}).run(ctx, uids)
	}
	return out, nil
}

// transfer copies or moves messages. Within one mailbox src and dst must be the same pointer.
func (t *tx) transfer(op string, src, dst *box, list []rules.Message, move bool) (out mailstore.Copied, err error) {
	out.UIDValidity = dst.UIDValidity
	if len(list) == 0 {
		return out, nil
	}
	if !move {
		if err := t.charge(op, dst, rules.Charge(1, list)); err != nil {
			return out, err
		}
	}
	m, err := t.s.rulesToAdd(t.c, op, dst, list)
	if err != nil {
		return out, err
	}
	a, err := m.Copy(list, move)
	if err != nil {
		return out, err
	}
	if err := t.addKeywords(op, dst, len(m.Keywords), a.Keywords, move); err != nil {
		return out, err
	}
	t.copyRows(src.num, list, dst.num, a.Messages, a.Change.ModSeq, !move)
	out.Source, out.Dest, out.Change = rules.UIDs(list), a.Change.Added, a.Change
	t.conclude(dst, a.Change)
	if !move {
		return out, nil
	}
	t.remove(src.num, out.Source)
	out.Expunge = t.s.rules(op, src).Expunge(list)
	t.conclude(src, out.Expunge)
	return out, nil
}

// copyRows writes the rows of copies, with one statement for consecutive originals that have the same
// flags. If share is true, it counts the copies as further owners of their bodies.
func (t *tx) copyRows(src int64, originals []rules.Message, dst int64, copies []rules.Message, modseq mailbox.ModSeq, share bool) {
	for i, n := 0, 0; i < len(copies); i += n {
		first, m := originals[i].UID, copies[i]
		for n = 1; i+n < len(copies) && originals[i+n].UID == first+imap.UID(n) && copies[i+n].Flags == m.Flags; {
			n++
		}
		last := originals[i+n-1].UID
		t.Exec(`INSERT INTO messages (box, uid, modseq, created, flags, keywords, size, received, zone, saved, body, thread)
			SELECT ?1, uid - ?7 + ?2, ?3, ?3, ?9, ?4, size, received, zone, ?5, body, thread FROM messages WHERE box = ?6 AND uid BETWEEN ?7 AND ?8`,
			dst, uint32(m.UID), int64(modseq), m.Flags.Keywords, t.now.Unix(), src, uint32(first), uint32(last), int(m.Flags.System))
		if share {
			t.Exec(`INSERT INTO shared (body, owners) SELECT body, 2 FROM messages WHERE box = ? AND uid BETWEEN ? AND ?
				ON CONFLICT (body) DO UPDATE SET owners = owners + 1`, src, uint32(first), uint32(last))
		}
	}
}
