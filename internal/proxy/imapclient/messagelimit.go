package imapclient

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
)

// A messageLimit is the response code MESSAGELIMIT (RFC 9738 §3.1): the server has processed only
// some of a command's messages, or none.
type messageLimit struct {
	most uint32
	// lowest is the lowest UID that was processed. Messages with lower UIDs are left. If it is 0,
	// the server has not sent it.
	lowest imap.UID
}

func (r *reader) messageLimit() *messageLimit {
	l := &messageLimit{most: r.number()}
	r.spaces()
	if isDigit(r.peek()) {
		l.lowest = r.uid()
	}
	return l
}

// A limited command concerns messages, of which the server may process only some. It is then sent
// again for the others.
type limited interface {
	Command
	// next prepares the command for the messages that are left after an answer, and returns false
	// if there are none. l is nil if the answer has no MESSAGELIMIT. If refused is set, no message
	// was processed. The result stuck means that messages are left, but the server does not say
	// which ones.
	next(l *messageLimit, refused bool) (more, stuck bool)
}

// remaining implements limited for commands with a set of UIDs.
type remaining struct {
	now   imap.UIDSet   // sent with the last command
	later []imap.UIDSet // to be sent after it
}

// write writes the UIDs for the next command: at first all requested ones, later the remaining ones.
func (m *remaining) write(w *writer, requested imap.UIDSet) {
	if m.now == nil {
		m.now = requested
	}
	w.uids(m.now)
}

func (m *remaining) next(l *messageLimit, refused bool) (more, stuck bool) {
	if l == nil {
		if refused || len(m.later) == 0 {
			return false, false
		}
		m.now, m.later = m.later[0], m.later[1:]
		return true, false
	}
	lowest := l.lowest
	if refused && lowest == 0 {
		lowest = highest(m.now, l.most)
	}
	above, below := cut(m.now, lowest)
	switch {
	case lowest == 0 || len(above) == 0 || refused && len(below) == 0:
		return false, true
	case refused: // COPY of too many messages copies none (RFC 9738 §3.2)
		m.now, m.later = above, slices.Insert(m.later, 0, below)
		return true, false
	case len(below) == 0:
		return m.next(nil, false)
	}
	m.now = below
	return true, false
}

// highest returns the lowest of the n highest UIDs in a set without "*".
func highest(set imap.UIDSet, n uint32) imap.UID {
	for _, r := range slices.Backward(set) {
		if here := uint32(r.Stop - r.Start); here >= n {
			return r.Stop - imap.UID(n) + 1
		} else {
			n -= here + 1
		}
	}
	return 0
}

// cut divides a set into the UIDs from boundary upwards, and those below it. A range may end with
// "*".
func cut(set imap.UIDSet, boundary imap.UID) (above, below imap.UIDSet) {
	for _, r := range set {
		switch {
		case r.Start == 0 || r.Start >= boundary:
			above = append(above, r)
		case r.Stop != 0 && r.Stop < boundary:
			below = append(below, r)
		default:
			above = append(above, imap.UIDRange{Start: boundary, Stop: r.Stop})
			below = append(below, imap.UIDRange{Start: r.Start, Stop: boundary - 1})
		}
	}
	return above, below
}

// proceed sends the commands again that have messages left, and reports whether there are any. An
// error has ended the connection, so that reading the answer returns it.
func (c *Conn) proceed() bool {
	sent := false
	for _, p := range c.pending {
		if p.more {
			p.tag = c.tag()
			p.done, p.more, p.limit = false, false, nil
			c.w.command(p)
			sent = true
		}
	}
	if sent {
		_ = c.w.flush()
	}
	return sent
}

// setMessageLimit reads the server's limit from its capabilities.
func (c *Conn) setMessageLimit() {
	c.messageLimit = 0
	for name := range c.caps {
		if n, ok := strings.CutPrefix(string(name), "MESSAGELIMIT="); ok {
			c.messageLimit = c.r.text([]byte(n)).number()
		}
	}
}

// divide replaces a FETCH for more messages than the server processes by several, in the order of
// the UIDs: the server itself would begin with the highest UIDs. It must know the existing UIDs for
// this, and asks for them in one write with the preceding commands.
func (m *Messages) divide(preceding []Command) error {
	c, all := m.c, m.fetch.UIDs
	found := &Search{Key: imapwire.SearchSet{Set: all}}
	err := c.run(append(slices.Clip(preceding), found))
	if c.Err() != nil {
		return err
	}
	if found.Err != nil || found.Truncated || uidset.Count(found.UIDs) <= c.messageLimit {
		return nil
	}
	rest := all
	for some := range uidset.Chunks(found.UIDs, c.messageLimit) {
		if some[0].Start == found.UIDs[0].Start {
			continue
		}
		var part imap.UIDSet
		rest, part = cut(rest, some[0].Start)
		m.later = append(m.later, part)
	}
	m.later = append(m.later, rest)
	m.now, m.later = m.later[0], m.later[1:]
	return nil
}

// exceeds reports whether a set may have more messages than the server processes with one command.
// If selecting is set, another mailbox will be selected before.
func (c *Conn) exceeds(set imap.UIDSet, selecting bool) bool {
	last := uint64(math.MaxUint32)
	if c.uidNext > 0 && !selecting {
		last = uint64(c.uidNext) - 1
	}
	n := uint64(0)
	for _, r := range set {
		if stop := min(cmp.Or(uint64(r.Stop), last), last); stop >= uint64(r.Start) {
			n += stop - uint64(r.Start) + 1
		}
	}
	return c.messageLimit > 0 && n > uint64(c.messageLimit)
}
