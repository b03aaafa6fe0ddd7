package imapserver

import (
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// IDLE subscribes to nothing. SELECT does: it opens a tracker.View, and the first View of a mailbox on this node
// makes its tracker listen to the event bus (internal/tracker/tracker.go). The tracker applies each
// Change once for all sessions, and wakes them. IDLE only lets such a wake-up reach the client, by
// session.listen.

// beginIdle is IDLE (RFC 9051 §6.3.13). Until DONE the connection runs no command: it is parked,
// and woken to report changes, which conn.tellNow (unsolicited.go) writes.
func (c *conn) beginIdle() error {
	if err := c.dec.End(); err != nil {
		return err
	}
	c.enc.Continuation("idling")
	c.lastCommand = time.Now()
	c.lastWrite = c.lastCommand
	if c.session != nil {
		c.session.listen()
		c.remind()
	}
	return nil
}

// endIdle reads the line that ends IDLE. Only DONE is valid: a command is not carried out, because the
// server "will not be able to distinguish a command from a continuation" (RFC 9051 §6.3.13).
func (c *conn) endIdle() error {
	line, err := c.dec.ReadLine()
	if err != nil {
		return desync(err)
	}
	c.recordSilence(clientstage.OK)
	tag := c.idle
	c.idle, c.pause = "", 0 // most clients end IDLE to send another command
	if c.session != nil {
		c.session.wakeOnChange.Store(false)
	}
	done := strings.EqualFold(string(line), "DONE")
	// If another command has a literal, the start of the next command cannot be found.
	if !done && strings.HasSuffix(string(line), "}") {
		c.enc.Status(tag, imap.StatusResponseTypeBad, "", "expected DONE")
		return &byeError{code: imap.ResponseCodeClientBug, text: "expected DONE"}
	}
	if err := c.tell(true); err != nil {
		return err
	}
	c.reply = nil
	if !done {
		return c.answer(imapwire.Command{Tag: tag, Name: "IDLE"}, bad("expected DONE"))
	}
	return c.answer(imapwire.Command{Tag: tag, Name: "IDLE"}, nil)
}
