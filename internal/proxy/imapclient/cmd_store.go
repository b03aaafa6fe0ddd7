package imapclient

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// Store is UID STORE (RFC 9051 §6.4.6, RFC 7162 §3.1.3).
type Store struct {
	Reply
	UIDs   imap.UIDSet // not empty
	Op     imap.StoreFlagsOp
	Flags  []imap.Flag
	Silent bool
	// UnchangedSince, if set, excludes messages with a higher mod-sequence.
	UnchangedSince *mailbox.ModSeq

	// Rows are the messages that the server reported during the command, including changes by
	// others. If several commands were sent in one write, some of these rows may be in the result
	// of an earlier command instead, or among the messages of a Fetch.
	Rows      []Row
	Truncated bool        // Rows are incomplete, because they took too much memory
	Modified  imap.UIDSet // not changed because of UnchangedSince

	remaining
	Gone
}

func (*Store) name() string { return "UID STORE" }

func (s *Store) write(w *writer) {
	w.raw("UID STORE ")
	s.remaining.write(w, s.UIDs)
	if s.UnchangedSince != nil {
		w.raw(" (UNCHANGEDSINCE ")
		w.number(uint64(*s.UnchangedSince))
		w.raw(")")
	}
	w.raw(" " + [...]string{imap.StoreFlagsSet: "", imap.StoreFlagsAdd: "+", imap.StoreFlagsDel: "-"}[s.Op] + "FLAGS")
	if s.Silent {
		w.raw(".SILENT")
	}
	w.raw(" ")
	w.atoms(s.Flags)
}

func (s *Store) update(r *reader, u *Update) bool {
	s.note(u)
	if u.Kind != Fetched {
		return false
	}
	s.Truncated = s.Truncated || !r.reserveRow(rowSize)
	if !s.Truncated {
		s.Rows = append(s.Rows, u.Row)
	}
	return true
}

func (s *Store) code(_ *Conn, code imap.ResponseCode, arg *reader) bool {
	if code != "MODIFIED" {
		return false
	}
	set, _ := arg.uids()
	s.Modified = uidset.Merge(append(s.Modified, set...))
	return true
}

// Copy is UID COPY, or UID MOVE if Move is set (RFC 9051 §6.4.7, §6.4.8).
type Copy struct {
	Reply
	UIDs    imap.UIDSet // not empty
	Mailbox string
	Move    bool // the server must have MOVE

	// UIDValidity, Source and Dest are from COPYUID (RFC 4315 §3), if the server sent it. Source
	// has the copied UIDs, and Dest the UIDs of the copies in Mailbox. Both sets have the same
	// order, which need not be ascending.
	// If the command fails after the server has processed some of the messages (RFC 9738), they
	// have these messages.
	UIDValidity  uint32
	Source, Dest imap.UIDSet

	remaining
	Gone
}

// Gone are the UIDs of messages that the server has reported as expunged during a command, also by
// others. Without QRESYNC it is empty.
type Gone struct{ Gone imap.UIDSet }

func (g *Gone) note(u *Update) {
	if u.Kind == Vanished && !u.Earlier {
		g.Gone = uidset.Merge(append(g.Gone, u.UIDs...))
	}
}

func (c *Copy) update(_ *reader, u *Update) bool {
	c.note(u)
	return false
}

func (c *Copy) name() string {
	if c.Move {
		return "UID MOVE"
	}
	return "UID COPY"
}

func (c *Copy) write(w *writer) {
	w.raw(c.name())
	w.raw(" ")
	c.remaining.write(w, c.UIDs)
	w.raw(" ")
	w.mailbox(c.Mailbox)
}

func (c *Copy) code(on *Conn, code imap.ResponseCode, arg *reader) bool {
	if code != "COPYUID" {
		return false
	}
	uidValidity := lastingValidity(arg.uidValidity())
	arg.spaces()
	var source, dest imap.UIDSet
	if isDigit(arg.peek()) { // the grammar forbids empty sets, but servers send them
		source, _ = arg.ranges()
		arg.spaces()
		dest, _ = arg.ranges()
	}
	if arg.err == nil {
		owner := c.ownerOf(on, source)
		owner.UIDValidity = uidValidity
		owner.Source = append(owner.Source, source...)
		owner.Dest = append(owner.Dest, dest...)
	}
	return true
}

// ownerOf returns the command to which a COPYUID belongs. Dovecot sends those of several MOVEs before the
// first reply.
func (c *Copy) ownerOf(on *Conn, source imap.UIDSet) *Copy {
	if !c.Move || len(source) == 0 {
		return c
	}
	for _, p := range on.pending {
		if other, ok := p.cmd.(*Copy); ok && !p.done && other.UIDs.Contains(source[0].Start) {
			return other
		}
	}
	return c
}

// Expunge is UID EXPUNGE (RFC 4315 §2.1), for which the server must have UIDPLUS. Without UIDs it
// is EXPUNGE (RFC 9051 §6.4.3).
type Expunge struct {
	Reply
	UIDs imap.UIDSet

	remaining
	Gone
}

func (e *Expunge) update(_ *reader, u *Update) bool {
	e.note(u)
	return false
}

func (e *Expunge) name() string {
	if len(e.UIDs) > 0 {
		return "UID EXPUNGE"
	}
	return "EXPUNGE"
}

func (e *Expunge) next(l *messageLimit, refused bool) (more, stuck bool) {
	if len(e.UIDs) == 0 && e.now == nil {
		e.now = imap.UIDSet{{Start: 1}} // EXPUNGE concerns all messages
	}
	return e.remaining.next(l, refused)
}

func (e *Expunge) write(w *writer) {
	w.raw(e.name())
	if len(e.UIDs) > 0 {
		w.raw(" ")
		e.remaining.write(w, e.UIDs)
	}
}
