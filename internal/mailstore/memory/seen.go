package memory

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// SetPrivateSeen implements mailstore.PrivateSeen.
func (s *Store) SetPrivateSeen(ctx context.Context, id mailbox.ID, private bool) error {
	return s.write(ctx, "SetPrivateSeen", func(t *tx) error {
		b, err := t.w.box(t.op, id)
		if err != nil || b.PrivateSeen == private {
			return err
		}
		c := t.rules(b).Next()
		c.Truncated = true
		b.PrivateSeen = private
		b.guestSeen = nil
		b.floor = c.ModSeq
		b.expunged = nil
		for _, m := range b.messages {
			m.modseq = c.ModSeq
		}
		t.conclude(b, c)
		return nil
	})
}

// Unseen implements mailstore.PrivateSeen.
func (s *Store) Unseen(ctx context.Context, id mailbox.ID, guest mailbox.AccountID) (n uint32, err error) {
	err = s.readBox(ctx, "Unseen", id, func(w *World, b *box) error {
		n = b.Counts.Unseen
		if b.PrivateSeen {
			n = b.Counts.Messages
			for _, p := range b.guestSeen[guest] {
				if p.Seen {
					n--
				}
			}
		}
		return nil
	})
	return n, err
}

// setSeen stores the private \Seen flags of a guest.
func (b *box) setSeen(f mailbox.FlagChange, m mailbox.ModSeq) {
	if f.User == b.Account {
		return // this flag is in the message
	}
	if b.guestSeen == nil {
		b.guestSeen = make(map[mailbox.AccountID][]semantics.PrivateSeen)
	}
	list := b.guestSeen[f.User]
	for message := range b.in(f.UIDs) {
		row := semantics.PrivateSeen{UID: message.uid, Seen: f.Flags.System&mailbox.Seen != 0, ModSeq: m}
		i, has := slices.BinarySearchFunc(list, row, func(a, b semantics.PrivateSeen) int { return cmp.Compare(a.UID, b.UID) })
		if has {
			list[i] = row
		} else {
			list = slices.Insert(list, i, row)
		}
	}
	b.guestSeen[f.User] = list
}

// forgetSeen removes the private \Seen flags of expunged messages.
func (b *box) forgetSeen(gone imap.UIDSet) {
	for guest, list := range b.guestSeen {
		b.guestSeen[guest] = slices.DeleteFunc(list, func(p semantics.PrivateSeen) bool { return gone.Contains(p.UID) })
	}
}

// seenSince adds the private \Seen flags that have changed after c.Prev to c. It returns false if
// there are too many.
func (b *box) seenSince(c *mailbox.Change) bool {
	n := 0
	for _, guest := range slices.SortedFunc(maps.Keys(b.guestSeen), func(a, b mailbox.AccountID) int { return bytes.Compare(a[:], b[:]) }) {
		for _, seen := range []bool{false, true} {
			for _, p := range b.guestSeen[guest] {
				if p.Seen == seen && p.ModSeq > c.Prev {
					c.Flags = semantics.AddPrivateSeen(c.Flags, guest, p.UID, seen)
					n++
				}
			}
		}
	}
	return n <= semantics.MaxPrivateChanges
}
