package imapclient

import (
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// Exists returns the number of messages in the selected mailbox, as the server has reported it on
// this connection.
func (c *Conn) Exists() uint32 { return c.exists }

// ModSeq returns the HIGHESTMODSEQ of the selected mailbox as this connection knows it. It returns 0
// if the server has reported changes that may not be all changes up to their mod-sequence.
//
// The response code HIGHESTMODSEQ and unsolicited FETCH responses say that the server has reported
// all changes (RFC 7162 §6). The answer to a command does so only if it has the next mod-sequence.
// EXISTS and VANISHED have none, so the result is then 0 until the response code or the next Select.
// It is also 0 after the Select of an empty mailbox: Cyrus does not report that an empty mailbox
// was removed.
func (c *Conn) ModSeq() mailbox.ModSeq { return c.modseq }

// LatestModSeq returns the highest mod-sequence that the server has reported for the selected mailbox.
// Unlike with ModSeq, the connection may not know all changes up to it.
func (c *Conn) LatestModSeq() mailbox.ModSeq { return c.latest }

// reported adjusts ModSeq to a message whose latest change has mod-sequence m, or 0 if that is
// unknown.
func (c *Conn) reported(m mailbox.ModSeq) {
	c.latest = max(c.latest, m)
	switch {
	case m == 0:
		c.loseModSeq()
	case m == c.modseq+1 && c.modseq != 0:
		c.modseq = m
	case m > c.modseq:
		c.modseq = 0
	}
}

// loseModSeq follows the report of a change without a mod-sequence.
func (c *Conn) loseModSeq() {
	c.modseq = 0
	c.unnumbered = true
}

// note adjusts Exists and ModSeq to an update that belongs to no Select.
func (c *Conn) note(u *Update, unsolicited bool) {
	switch {
	case u.Kind == Fetched && u.Row.ModSeq > c.modseq && !reportsExpunges(c.current()):
		c.latest = max(c.latest, u.Row.ModSeq)
		c.loseModSeq()
	case u.Kind == Fetched:
		c.reported(u.Row.ModSeq)
		if unsolicited && !c.unnumbered {
			c.modseq = c.latest
		}
	case u.Kind == Exists && u.Num != c.exists:
		c.exists = u.Num
		c.loseModSeq()
	case u.Kind == Expunged:
		c.exists -= min(c.exists, 1)
		c.loseModSeq()
	case u.Kind == Vanished && !u.Earlier:
		c.exists -= min(c.exists, uidset.Count(u.UIDs))
		c.loseModSeq()
	}
}

// reportsExpunges reports whether servers send expunges together with new flags during a command, which
// may be nil. During STATUS or SEARCH, Cyrus holds an expunge back, but sends the flags of its message with
// the mod-sequence of the expunge.
func reportsExpunges(cmd Command) bool {
	switch cmd := cmd.(type) {
	case nil, *idle, *Noop, *Messages, *Store, *Expunge:
		return true
	case *simple:
		return cmd.line == "IDLE" // of StartIdle
	}
	return false
}

// noteHighest handles the response code HIGHESTMODSEQ outside of a Select (RFC 7162 §3.2.7).
func (c *Conn) noteHighest(m mailbox.ModSeq) {
	if c.selected.Name == "" || m == 0 {
		return
	}
	c.modseq = m
	c.latest = max(c.latest, m)
	c.unnumbered = false
}
