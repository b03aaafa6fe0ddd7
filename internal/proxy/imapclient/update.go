package imapclient

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// An UpdateKind is the kind of an Update.
type UpdateKind uint8

// The kinds of updates.
const (
	Exists   UpdateKind = 1 // the selected mailbox has Num messages now
	Expunged UpdateKind = 2 // message number Num is gone, and higher numbers decrease by one
	Vanished UpdateKind = 3 // UIDs are gone (RFC 7162 §3.2.10)
	Fetched  UpdateKind = 4 // the flags of a message have changed; Row has the new ones
	Notice   UpdateKind = 5 // OK, NO or BAD with Code and Text, such as keep-alives, ALERT, HIGHESTMODSEQ
	Flags    UpdateKind = 6 // the mailbox has other keywords now
	Counted  UpdateKind = 7 // after Notify: another mailbox has changed; Status has some of its counts
	Listed   UpdateKind = 8 // after Notify: a mailbox was created, renamed or deleted
	Left     UpdateKind = 9 // for Conn.Follow: the mailbox is no longer followed
)

// An Update is data from the server that no command in progress requested (RFC 9051 §7).
type Update struct {
	Kind UpdateKind
	Num  uint32
	UIDs imap.UIDSet // for Vanished; ascending, disjoint
	// Truncated is set if UIDs are incomplete, because they took too much memory.
	Truncated bool
	// Earlier is set if a command has asked for these UIDs, which may have vanished long ago (RFC
	// 7162 §3.2.10.1).
	Earlier bool
	Row     Row
	Code    imap.ResponseCode
	Text    string
	Mailbox string      // for Counted
	Status  *StatusData // for Counted
}

// A Row has the sequence number, UID, mod-sequence and flags from a FETCH response.
type Row struct {
	Num    uint32 // sequence number
	UID    imap.UID
	ModSeq mailbox.ModSeq // 0 if the server did not send it
	Flags  mailbox.Flags  // if HasFlags
	// HasFlags is set if the server sent the flags.
	HasFlags bool
}

// rowSize is the approximate memory taken by a Row without its keywords. See reader.reserveRow.
const rowSize = 48

// update passes u to the command in progress to which it belongs, or else to Updates.
func (c *Conn) update(u *Update) {
	if c.r.err != nil {
		return
	}
	if m := c.messages; m != nil && (u.Kind == Expunged || u.Kind == Vanished && !u.Earlier) {
		m.expunges++ // the sequence numbers have changed
		m.parts = nil
	}
	s, selecting := c.current().(*Select)
	took := c.offer(func(p *pending) bool { return p.cmd.update(&c.r, u) })
	if !selecting {
		c.note(u, !took)
	} else if !took {
		s.overtaken = true
	}
	if c.Follow != nil {
		c.Follow(*u)
	}
	if !took {
		c.unsolicited(*u)
	}
}

// unsolicited passes on an update that no command has taken.
func (c *Conn) unsolicited(u Update) {
	switch {
	case c.Updates != nil:
		c.Updates(u)
	case c.Follow == nil && c.Notified != nil:
		c.Notified(u)
	}
}

// leaveMailbox ends Follow, before a command that leaves the selected mailbox is sent.
func (c *Conn) leaveMailbox() {
	if follow := c.Follow; follow != nil {
		c.Follow = nil
		follow(Update{Kind: Left})
	}
}
