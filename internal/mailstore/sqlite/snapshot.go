package sqlite

import (
	"context"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// Snapshot implements mailstore.Mailboxes.
func (s *Store) Snapshot(ctx context.Context, id mailbox.ID) (*mailstore.Snapshot, error) {
	const op = "open mailbox"
	snap := &mailstore.Snapshot{Line: s.line}
	err := s.read(ctx, op, func(c *sqlite3.Conn) error {
		b, err := findBox(c, op, id)
		if err != nil {
			return err
		}
		if b.Subscribed, err = subscribed(c, b.acct, b.Name); err != nil {
			return err
		}
		snap.Info, snap.Floor = b.Info, b.floor
		if snap.Keywords, err = keywordList(c, b.num); err != nil {
			return err
		}
		n := 0
		return b.eachMessage(c, allUIDs, mailstore.Filter{}, func(e *bundleEntry) error {
			uidset.Add(&snap.UIDs, e.UID)
			if snap.FirstUnseen == 0 && e.Flags.System&mailbox.Seen == 0 {
				snap.FirstUnseen = e.UID
			}
			n++
			if n%10_000 == 0 {
				return ctx.Err()
			}
			return nil
		})
	})
	if err != nil {
		return nil, err
	}
	return snap, nil
}

// ChangesSince implements mailstore.Mailboxes.
func (s *Store) ChangesSince(ctx context.Context, id mailbox.ID, since mailbox.ModSeq) (*mailbox.Change, bool, error) {
	const op = "read changes"
	var c *mailbox.Change
	complete := true
	err := s.read(ctx, op, func(db *sqlite3.Conn) error {
		b, err := findBox(db, op, id)
		if err != nil {
			return err
		}
		if since < b.floor || since > b.ModSeq {
			complete = false
			return nil
		}
		c = &mailbox.Change{Mailbox: b.ID, Account: b.Account, Line: s.line, Prev: since, ModSeq: b.ModSeq, Counts: b.Counts}
		if since == b.ModSeq {
			return nil
		}
		var flags semantics.Flagging
		err = b.eachMessage(db, allUIDs, mailstore.Filter{ModSeq: since + 1}, func(e *bundleEntry) error {
			if e.created > since {
				uidset.Add(&c.Added, e.UID)
			}
			flags.Add(e.UID, e.Flags)
			return nil
		})
		if err != nil {
			return err
		}
		c.Flags = flags.Changes()
		complete, err = seenSince(db, &b, c)
		if err != nil || !complete {
			return err
		}
		return rows(db, `SELECT uids FROM expunged WHERE box = ? AND modseq > ? ORDER BY modseq`, func(r *sqlite3.Stmt) error {
			gone, err := feedcodec.DecodeUIDs(r.Bytes(0))
			if err != nil {
				return &mailbox.Error{Kind: mailbox.Corrupt, Op: op, Err: err}
			}
			c.Expunged.AddSet(gone)
			return nil
		}, b.num, int64(since))
	})
	if err != nil || !complete {
		return nil, false, err
	}
	return c, true, nil
}
