package imapclient

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// Fetch is UID FETCH (RFC 9051 §6.4.5).
type Fetch struct {
	UIDs  imap.UIDSet // not empty; a range may end with "*" (0)
	Items string      // data items as sent, such as "UID FLAGS BODY.PEEK[]"
	// ChangedSince, if not 0, asks only for messages with a higher mod-sequence. EarlierToo also
	// asks for the UIDs that have vanished after this mod-sequence, which needs QRESYNC (RFC 7162
	// §3.1.4.1, §3.2.6).
	ChangedSince mailbox.ModSeq
	EarlierToo   bool
}

// Messages are the messages of a Fetch, read one by one as they arrive. Do not use the Conn for
// anything else until Close.
//
// A server may send other messages in between, or one message twice. Check the UID if this matters.
type Messages struct {
	Reply
	// Vanished are the UIDs requested by EarlierToo. They are complete after Close, unless
	// Truncated is set.
	Vanished  imap.UIDSet
	Truncated bool
	// Unreadable is the number of rows that lack UID or flags because of invalid syntax.
	Unreadable int

	c        *Conn
	fetch    Fetch
	cmds     []Command // the commands sent before the FETCH, and the FETCH itself
	finish   func(error) error
	fault    error
	open     bool // inside a message
	closing  bool // further messages are discarded
	num      uint32
	items    int
	item     Item
	followed Row            // of the current message, for Conn.Follow
	damaged  bool           // see Damaged
	expunges uint32         // number of responses that have changed the sequence numbers
	parts    map[uint32]Row // incomplete rows by sequence number

	remaining
}

// Fetch sends the commands in before, and then a UID FETCH, in one write. Messages.Close returns the
// errors.
func (c *Conn) Fetch(ctx context.Context, f Fetch, before ...Command) *Messages {
	if f.EarlierToo {
		// For Cyrus, "*" is the highest existing UID, and it would not report expunges above it.
		f.UIDs = slices.Clone(f.UIDs)
		for i := range f.UIDs {
			if f.UIDs[i].Stop == 0 {
				f.UIDs[i].Stop = math.MaxUint32
			}
		}
	}
	m := &Messages{c: c, fetch: f}
	m.cmds = append(before[:len(before):len(before)], m)
	m.finish, m.fault = c.begin(ctx)
	if m.fault != nil {
		_ = unsent(m.cmds, m.fault)
		return m
	}
	cmds := m.cmds
	if f.ChangedSince == 0 && c.exceeds(f.UIDs, len(before) > 0) {
		cmds = []Command{m}
		m.fault = m.divide(before)
		if m.fault != nil {
			return m
		}
	}
	c.messages = m
	m.fault = c.send(cmds)
	return m
}

// FetchAll is Fetch for several commands, whose messages may arrive in any order. It also returns these
// commands, for NextDuring and FirstError. None may use ChangedSince.
func (c *Conn) FetchAll(ctx context.Context, fetches []Fetch, before ...Command) (*Messages, []Command) {
	m := &Messages{c: c, cmds: slices.Clone(before)}
	for _, f := range fetches {
		m.cmds = append(m.cmds, &Messages{fetch: f})
	}
	m.finish, m.fault = c.begin(ctx)
	if m.fault != nil {
		_ = unsent(m.cmds, m.fault)
	} else {
		c.messages = m
		m.fault = c.send(m.cmds)
	}
	return m, m.cmds[len(before):]
}

// Next goes to the next message and reports whether there is one. It skips unread items of the
// previous message.
func (m *Messages) Next() (found bool) { return m.NextDuring(nil) }

// NextDuring is Next, but finds no message once cmd has its reply. If the connection ends first, Close
// gives cmd the error.
func (m *Messages) NextDuring(cmd Command) (found bool) {
	if m.fault == nil && m.finish != nil {
		found, m.fault = m.c.advance(!m.closing, cmd)
	}
	return found
}

// Close ends the fetch. It returns the first error of the commands before it, of the fetch itself,
// or of the connection. It skips unread messages. If they exceed Limits.Skip octets, it closes the
// connection instead.
func (m *Messages) Close() error {
	if m.finish == nil {
		return m.fault
	}
	m.closing = true
	for m.fault == nil && m.c.current() != nil {
		m.Next()
	}
	for _, cmd := range m.cmds {
		r := cmd.reply()
		if r.Err == nil && m.fault != nil && !m.c.isDone(cmd) {
			r.Err = m.fault
		}
		m.fault = cmp.Or(m.fault, r.Err)
	}
	m.c.messages, m.open = nil, false
	m.fault = m.finish(m.fault)
	m.finish = nil
	return m.fault
}

// Drain is Close without the limit of skipped octets.
func (m *Messages) Drain() error {
	if m.finish != nil {
		m.c.r.skip = math.MaxInt64
	}
	return m.Close()
}

// Position identifies the current message without its UID, which a server may send last or in
// another response. Responses with the same Position concern the same message.
func (m *Messages) Position() uint64 { return uint64(m.expunges)<<32 | uint64(m.num) }

// Damaged reports whether the current response has ended with invalid syntax or with the
// connection. The last Item may then be incomplete.
func (m *Messages) Damaged() bool { return m.damaged }

// begin starts a message. The next octet must open the list of its items.
func (m *Messages) begin(num uint32) {
	m.c.r.expect('(')
	m.num = num
	m.followed = Row{Num: num}
	m.items = 0
	m.open = true
	m.damaged = false
}

func (*Messages) name() string { return "UID FETCH" }

func (m *Messages) write(w *writer) {
	w.raw("UID FETCH ")
	m.remaining.write(w, m.fetch.UIDs)
	w.raw(" (")
	w.raw(m.fetch.Items)
	w.raw(")")
	if m.fetch.ChangedSince > 0 {
		w.raw(" (CHANGEDSINCE ")
		w.number(uint64(m.fetch.ChangedSince))
		if m.fetch.EarlierToo {
			w.raw(" VANISHED")
		}
		w.raw(")")
	}
}

func (m *Messages) update(_ *reader, u *Update) bool {
	switch {
	case u.Kind == Vanished && u.Earlier:
		m.Vanished = append(m.Vanished, u.UIDs...)
		m.Truncated = m.Truncated || u.Truncated
		return true
	case u.Kind == Fetched:
		return true // Close discards the remaining messages
	}
	return false
}

func (m *Messages) ended(*Conn) { m.Vanished = uidset.Merge(m.Vanished) }
