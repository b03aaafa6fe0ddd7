package memory

import (
	"context"
	"io"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// Receive implements mailstore.Messages. A Draft belongs to the World: the Store of any node may
// append it.
func (s *Store) Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error) {
	const op = "Receive"
	if err := s.before(ctx, op); err != nil {
		return nil, err
	}
	d, err := s.w.receiver.Receive(ctx, r, limit)
	if err != nil {
		return nil, err
	}
	if err := s.node.Hook(ctx, After, op); err != nil {
		d.Discard()
		return nil, err
	}
	return d, nil
}

// Append implements mailstore.Messages.
func (s *Store) Append(ctx context.Context, id mailbox.ID, messages []mailstore.Incoming) (mailstore.Appended, error) {
	const op = "Append"
	list, err := s.w.receiver.Begin(op, messages)
	if err != nil {
		return mailstore.Appended{}, err
	}
	defer incoming.End(list, false) // the messages have the bytes themselves, so the drafts can release their blobs
	var a mailstore.Appended
	err = s.writeBox(ctx, op, id, func(t *tx, b *box) (err error) {
		a.UIDValidity = b.UIDValidity
		if len(list) == 0 {
			a.Change = t.rules(b).Unchanged()
			return nil
		}
		u := &b.owner.user
		owner := list[0].IfOwner
		if owner != nil && (u.Disabled || u.Name != owner.Name || u.Password != owner.Password) {
			return incoming.OwnerChanged(op)
		}
		t.delivery = incoming.Delivery(list)
		a.Change, err = t.append(b, list)
		return err
	})
	return result(a, err)
}

// append adds messages to b in one Change.
func (t *tx) append(b *box, list []incoming.Message) (*mailbox.Change, error) {
	add := incoming.Usage(list).Add(t.freed)
	if err := b.fits(t, add); err != nil {
		return nil, err
	}
	a, err := t.rules(b).Append(incoming.Rows(list))
	if err != nil {
		return nil, err
	}
	if err := t.learn(b, a.Keywords, add, false); err != nil {
		return nil, err
	}
	for i, added := range a.Messages {
		m := list[i]
		data := m.Draft.Data
		if !m.Draft.Blob.IsZero() {
			data = t.w.blobs.bytes(m.Draft.Blob)
		}
		received := m.Received
		if received.IsZero() {
			received = t.now
		}
		b.messages = append(b.messages, &mail{
			uid:      added.UID,
			modseq:   a.Change.ModSeq,
			created:  a.Change.ModSeq,
			flags:    added.Flags,
			received: seconds(received),
			saved:    seconds(m.SaveDate(t.now).UTC()),
			draft:    m.Draft,
			data:     data,
			thread:   b.owner.thread(m.Draft),
		})
	}
	t.conclude(b, a.Change)
	return a.Change, nil
}

// seconds returns t as a database stores it: in whole seconds, with the offset of its zone.
func seconds(t time.Time) time.Time {
	_, zone := t.Zone()
	return semantics.Time(t.Unix(), int64(zone))
}

// UpdateFlags implements mailstore.Messages.
func (s *Store) UpdateFlags(ctx context.Context, id mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate) (mailstore.Flagged, error) {
	var out mailstore.Flagged
	err := s.writeBox(ctx, "UpdateFlags", id, func(t *tx, b *box) (err error) {
		var keywords []string
		m := t.rules(b)
		m.GuestSeen = b.guestSeen[u.Guest]
		out, keywords, err = m.UpdateFlags(b.rows(uids, 0), u)
		if err != nil || out.Change == nil {
			return err
		}
		if err := t.learn(b, keywords, mailbox.QuotaUsage{}, true); err != nil {
			return err
		}
		for _, f := range out.Change.Flags {
			if !f.User.IsZero() {
				b.setSeen(f, out.Change.ModSeq)
				continue
			}
			for m := range b.in(f.UIDs) {
				m.flags, m.modseq = f.Flags, out.Change.ModSeq
			}
		}
		t.conclude(b, out.Change)
		return nil
	})
	return result(out, err)
}

// Expunge implements mailstore.Messages.
func (s *Store) Expunge(ctx context.Context, id mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error) {
	var c *mailbox.Change
	err := s.writeBox(ctx, "Expunge", id, func(t *tx, b *box) error {
		list := b.rows(uids, mailbox.Deleted)
		if len(list) == 0 {
			return nil
		}
		c = t.rules(b).Expunge(list)
		b.remove(c.Expunged)
		b.owner.charge(semantics.Charge(-1, list))
		t.conclude(b, c)
		return nil
	})
	return result(c, err)
}

// Copy implements mailstore.Messages.
func (s *Store) Copy(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.transfer(ctx, "Copy", from, to, uids, false)
}

// Move implements mailstore.Messages. A move within one mailbox gives the messages new UIDs.
func (s *Store) Move(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.transfer(ctx, "Move", from, to, uids, true)
}

func (s *Store) transfer(ctx context.Context, op string, from, to mailbox.ID, uids imap.UIDSet, move bool) (mailstore.Copied, error) {
	var out mailstore.Copied
	err := s.write(ctx, op, func(t *tx) error {
		src, dst, err := t.w.ends(op, from, to)
		if err != nil {
			return err
		}
		out, err = t.transfer(src, dst, uids, move)
		return err
	})
	return result(out, err)
}

// ends finds two mailboxes of one account.
func (w *World) ends(op string, from, to mailbox.ID) (src, dst *box, err error) {
	if src, err = w.box(op, from); err != nil {
		return nil, nil, err
	}
	if dst, err = w.box(op, to); err != nil {
		return nil, nil, err
	}
	if src.owner != dst.owner {
		return nil, nil, refuse(mailbox.Cannot, op, "the mailboxes belong to different accounts")
	}
	return src, dst, nil
}

// transfer copies or moves messages.
func (t *tx) transfer(src, dst *box, uids imap.UIDSet, move bool) (out mailstore.Copied, err error) {
	out.UIDValidity = dst.UIDValidity
	list := src.rows(uids, 0)
	switch {
	case len(list) > t.w.o.MaxCopy:
		return out, refuse(mailbox.Limit, t.op, "too many messages at once")
	case len(list) == 0:
		return out, nil
	}
	var add mailbox.QuotaUsage
	if !move {
		add = semantics.Charge(1, list)
		if err := dst.fits(t, add); err != nil {
			return out, err
		}
	}
	a, err := t.rules(dst).Copy(list, move)
	if err != nil {
		return out, err
	}
	if err := t.learn(dst, a.Keywords, add, move); err != nil {
		return out, err
	}
	for i, added := range a.Messages {
		m := *src.messages[src.from(list[i].UID)]
		m.uid = added.UID
		m.flags = added.Flags
		m.modseq = a.Change.ModSeq
		m.created = a.Change.ModSeq
		m.saved = seconds(t.now.UTC())
		dst.messages = append(dst.messages, &m)
	}
	out.Source, out.Dest, out.Change = semantics.UIDs(list), a.Change.Added, a.Change
	t.conclude(dst, a.Change)
	if move {
		src.remove(out.Source)
		out.Expunge = t.rules(src).Expunge(list)
		t.conclude(src, out.Expunge)
	}
	return out, nil
}

// Replace implements mailstore.Replacer.
func (s *Store) Replace(
	ctx context.Context, from mailbox.ID, uid imap.UID, to mailbox.ID, m mailstore.Incoming,
) (mailstore.Replaced, error) {
	const op = "Replace"
	list, err := s.w.receiver.Begin(op, []mailstore.Incoming{m})
	if err != nil {
		return mailstore.Replaced{}, err
	}
	defer incoming.End(list, false) // the stored message has the bytes itself, so the draft can release its blob
	var r mailstore.Replaced
	err = s.write(ctx, op, func(t *tx) error {
		src, dst, err := t.w.ends(t.op, from, to)
		if err != nil {
			return err
		}
		old := src.rows(imap.UIDSetNum(uid), 0)
		if len(old) == 0 {
			return refuse(mailbox.Expunged, t.op, "no such message")
		}
		t.freed = semantics.Charge(-1, old)
		r.UIDValidity = dst.UIDValidity
		if r.Change, err = t.append(dst, list); err != nil {
			return err
		}
		r.Expunge = t.rules(src).Expunge(old)
		src.remove(r.Expunge.Expunged)
		t.conclude(src, r.Expunge)
		return nil
	})
	return result(r, err)
}
