package imapserver

import (
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// maxUID is the highest valid UID.
const maxUID = imap.UID(1<<32 - 1)

// allUIDs contains every UID.
var allUIDs = imap.UIDSet{{Start: 1, Stop: maxUID}}

// A missed has the changes since a client with QRESYNC last had the mailbox selected.
type missed struct {
	since             mailbox.ModSeq
	changed, vanished imap.UIDSet
}

// missed finds the changes that SELECT with QRESYNC must report (RFC 7162 §3.2.5).
func (c *conn) missed(q *imapwire.QResync, uidValidity uint32) (m missed, err error) {
	if uidValidity != q.UIDValidity {
		return missed{}, nil // the client must discard its cache
	}
	known := allUIDs
	if q.KnownUIDs != nil {
		known = uidset.Static(q.KnownUIDs)
	}
	m.since = mailbox.ModSeq(q.ModSeq)
	m.changed, m.vanished, err = c.changesSince(m.since, known, c.agreed(q))
	return m, err
}

// resync writes the changes that a client has missed.
func (c *conn) resync(m missed) error {
	if len(m.vanished) > 0 {
		c.enc.Vanished(true, m.vanished)
	}
	for chunk := range uidset.Chunks(c.session.view.ResolveUIDs(m.changed).UIDs, pageSize) {
		if err := c.readFlags(chunk); err != nil {
			return err
		}
		for i := range c.rows {
			if c.rows[i].ModSeq > m.since {
				c.writeFlags(&c.rows[i], c.sendsUID())
			}
		}
		if err := c.flushFull(); err != nil {
			return err
		}
	}
	return nil
}

// changesSince returns the messages in known that have changed after a mod-sequence, and the
// messages in known that have vanished after it. Messages up to lastAgreed cannot have vanished
// (see agreed). When changesSince returns, the view is at least as new as the result.
func (c *conn) changesSince(since mailbox.ModSeq, known imap.UIDSet, lastAgreed imap.UID) (changed, vanished imap.UIDSet, err error) {
	s, store := c.session, c.srv.opts.Store
	box := c.account.mailboxes.trackedID(s.box) // for this ID, a backend is not asked for the counts of webhooks
	change, ok, err := store.ChangesSince(c.ctx(), box, since)
	if err != nil {
		return nil, nil, err
	}
	var reached mailbox.ModSeq
	if ok && !change.Truncated {
		reached, vanished = change.ModSeq, change.Expunged
		change.Flags = slices.DeleteFunc(change.Flags, func(f mailbox.FlagChange) bool { return !sees(c.user.Account, &f) })
		changed = changedBy(change)
	} else {
		// The store does not know all changes after the client's mod-sequence, for example because
		// its expunge log is too short. So all missing messages are reported as vanished (RFC 7162
		// §3.2.6).
		is, err := store.Snapshot(c.ctx(), box)
		if err != nil {
			return nil, nil, err
		}
		if lastAgreed+1 < is.Counts.UIDNext {
			vanished = uidset.Subtract(imap.UIDSet{{Start: lastAgreed + 1, Stop: is.Counts.UIDNext - 1}}, is.UIDs)
		}
		reached, changed = is.ModSeq, allUIDs
	}
	if err := s.view.Reach(c.ctx(), reached); err != nil {
		return nil, nil, err
	}
	vanished = uidset.Intersect(vanished, known)
	// The client still counts messages that vanished during this session. It gets EXPUNGE or
	// VANISHED for them later.
	vanished = uidset.Subtract(vanished, s.view.ResolveUIDs(vanished).Gone)
	return uidset.Intersect(changed, known), vanished, nil
}

// agreed returns the last UID up to which the client's sequence numbers are right. The client has
// sent pairs of sequence number and UID for this comparison (RFC 7162 §3.2.5.2). The sets may be
// huge, so they are not expanded, and the comparison stops at the first difference.
func (c *conn) agreed(q *imapwire.QResync) (last imap.UID) {
	seqs := slices.Clone(q.Seqs)
	for _, r := range q.UIDs {
		for uid := r.Start; uid <= r.Stop && len(seqs) > 0; uid++ {
			if n, ok := c.session.view.Number(uid); !ok || n != seqs[0].Start {
				return last
			}
			last = uid
			seqs[0].Start++
			if seqs[0].Start > seqs[0].Stop {
				seqs = seqs[1:]
			}
		}
	}
	return last
}
