package memory

import (
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// Snapshot implements mailstore.Mailboxes.
func (s *Store) Snapshot(ctx context.Context, id mailbox.ID) (*mailstore.Snapshot, error) {
	var snap *mailstore.Snapshot
	err := s.readBox(ctx, "Snapshot", id, func(w *World, b *box) error {
		snap = &mailstore.Snapshot{Info: b.info(), Line: w.line, Keywords: slices.Clone(b.keywords), Floor: b.floor}
		for _, m := range b.messages {
			uidset.Add(&snap.UIDs, m.uid)
			if snap.FirstUnseen == 0 && m.flags.System&mailbox.Seen == 0 {
				snap.FirstUnseen = m.uid
			}
		}
		return nil
	})
	return result(snap, err)
}

// ChangesSince implements mailstore.Mailboxes.
func (s *Store) ChangesSince(ctx context.Context, id mailbox.ID, since mailbox.ModSeq) (*mailbox.Change, bool, error) {
	const op = "ChangesSince"
	var c *mailbox.Change
	err := s.read(ctx, op, func(w *World) error {
		b, err := w.box(op, id)
		if err == nil && b.floor <= since && since <= b.ModSeq {
			c = w.changes(b, since)
			complete := b.seenSince(c)
			if !complete {
				c = nil
			}
		}
		return err
	})
	if err != nil || c == nil {
		return nil, false, err
	}
	return c, true, nil
}

// changes returns the changes of b after the ModSeq since.
func (w *World) changes(b *box, since mailbox.ModSeq) *mailbox.Change {
	c := &mailbox.Change{Mailbox: b.ID, Account: b.Account, Line: w.line, Prev: since, ModSeq: b.ModSeq, Counts: b.Counts}
	var flags semantics.Flagging
	for _, m := range b.messages {
		if m.created > since {
			uidset.Add(&c.Added, m.uid)
		}
		if m.modseq > since {
			flags.Add(m.uid, m.flags)
		}
	}
	c.Flags = flags.Changes()
	for _, e := range b.expunged {
		if e.modseq > since {
			c.Expunged.AddSet(e.uids)
		}
	}
	return c
}

// ClaimRecent implements mailstore.Mailboxes.
func (s *Store) ClaimRecent(ctx context.Context, id mailbox.ID, upTo imap.UID) (first imap.UID, err error) {
	err = s.writeBox(ctx, "ClaimRecent", id, func(t *tx, b *box) error {
		first = b.RecentFrom
		b.RecentFrom = max(b.RecentFrom, upTo)
		return nil
	})
	return result(first, err)
}

// AdoptUIDs implements mailstore.Mail.
func (s *Store) AdoptUIDs(ctx context.Context, id mailbox.ID, validity uint32, next imap.UID) error {
	const op = "AdoptUIDs"
	if err := semantics.CheckAdopted(op, validity); err != nil {
		return err
	}
	return s.writeBox(ctx, op, id, func(t *tx, b *box) error {
		if validity != b.UIDValidity {
			if b.Counts.UIDNext != 1 {
				return refuse(mailbox.Cannot, t.op, "the mailbox has had messages under another UIDVALIDITY")
			}
			b.UIDValidity = validity
			b.owner.validity = max(b.owner.validity, validity) // so that no other mailbox gets it
			t.emit(mailbox.Event{Kind: mailbox.EventUIDValidityChanged, Account: b.Account, Mailbox: b.ID, Name: b.Name})
		}
		b.Counts.UIDNext = max(b.Counts.UIDNext, next)
		return nil
	})
}

// RaiseModSeq raises the HIGHESTMODSEQ of a mailbox to least, unless it is that high already. All
// messages then count as changed, and the expunge log begins there
// (docs/internals/design/migrations.md#mod-sequences).
func (s *Store) RaiseModSeq(ctx context.Context, id mailbox.ID, least mailbox.ModSeq) error {
	return s.writeBox(ctx, "RaiseModSeq", id, func(t *tx, b *box) error {
		if b.ModSeq >= least {
			return nil
		}
		c := t.rules(b).Next()
		c.ModSeq = least
		c.Truncated = true
		b.floor = least
		b.expunged = nil
		for _, m := range b.messages {
			m.modseq = least
		}
		t.conclude(b, c)
		return nil
	})
}
