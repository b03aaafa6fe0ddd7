package upstream

import (
	"context"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A client's mailbox stays selected on the server during commands about other mailboxes. Opening it
// again can cost a list of all messages, and changes the content of a virtual mailbox.

// openBox returns the mailbox that c has selected, or nil if no client has it open, or if it may have
// been deleted or renamed.
func (s *Store) openBox(sess *session, c *conn.Conn) *box {
	selected := c.Selected()
	s.mu.Lock()
	b := sess.boxes[selected.Name]
	s.mu.Unlock()
	if b == nil || b.uidValidity != selected.UIDValidity || b.endIsKnown.Load() || b.currentWatcher() == nil {
		return nil
	}
	return b
}

// beforeStatus prepares c for STATUS of these mailboxes, and returns the commands to send first. For
// the selected mailbox some servers, such as Dovecot, answer with the state that they last reported
// on c (RFC 9051 §6.3.11).
func (s *Store) beforeStatus(ctx context.Context, sess *session, c *conn.Conn, names ...string) []conn.Command {
	if !slices.Contains(names, c.Selected().Name) {
		return nil
	}
	// Cyrus does not report that an empty mailbox was removed. NOOP goes alone, because Dovecot looks
	// for changes only after the last command of a write.
	if c.Exists() > 0 && s.openBox(sess, c) != nil && c.Do(ctx, &conn.Noop{}) == nil {
		return nil
	}
	return unselect(c, names...)
}

// unselect returns the commands after which STATUS of these mailboxes is up to date on c. Without
// UNSELECT, c selects the mailbox again. Dovecot needs three times as long for that with a Maildir.
func unselect(c *conn.Conn, names ...string) []conn.Command {
	s := c.Selected()
	switch {
	case s.Name == "" || !slices.Contains(names, s.Name):
		return nil
	case c.Caps().Has(imap.CapUnselect):
		return []conn.Command{&conn.Unselect{}}
	}
	return []conn.Command{&conn.Select{Mailbox: s.Name, ReadOnly: true}}
}

// A sideWrite sends commands that change something, and need no selected mailbox. If the selected one
// was deleted or renamed, Dovecot runs such a command, but ends the connection instead of answering.
// The client would then repeat an APPEND. So a mailbox stays selected only if it has just answered.
type sideWrite struct {
	store   *Store
	session *session
	target  string // the mailbox that gets new messages, or ""
	removed string // the mailbox that is deleted or renamed, with those below it, or ""

	kept *box // the mailbox that stays selected; nil if that is INBOX or none
}

// prepare decides whether the mailbox of c stays selected. After an error, nothing has changed.
func (w *sideWrite) prepare(ctx context.Context, c *conn.Conn) error {
	w.kept = nil
	name := c.Selected().Name
	if isInbox(name) || w.removed != "" && w.session.isInTree(name, w.removed) {
		return nil
	}
	b := w.store.openBox(w.session, c)
	if b == nil {
		return nil
	}
	if !b.hasJustSurvived() {
		if err := c.Do(ctx, &conn.Noop{}); err != nil {
			return conn.IgnoreRefusal(err)
		}
	}
	w.kept = b
	return nil
}

// do sends commands after prepare. Each command has its own result.
func (w *sideWrite) do(ctx context.Context, c *conn.Conn, cmds ...conn.Command) {
	name := c.Selected().Name
	switch {
	case name == "" || isInbox(name) || w.kept != nil:
	case c.Caps().Has(imap.CapUnselect):
		cmds = slices.Insert(cmds, 0, conn.Command(&conn.Unselect{}))
	default: // Courier refuses APPEND to a mailbox selected by EXAMINE
		cmds = slices.Insert(cmds, 0, conn.Command(&conn.Select{Mailbox: mailbox.Inbox, ReadOnly: !isInbox(w.target)}))
	}
	err := c.Do(ctx, cmds...)
	if err == nil && w.kept != nil {
		w.kept.noteSurvival()
	}
}

// noteSurvival records that a command would have failed if b had been deleted or renamed.
func (b *box) noteSurvival() { b.survived.Store(new(time.Now())) }

// hasJustSurvived reports whether noteSurvival was called a moment ago, as in a series of commands.
func (b *box) hasJustSurvived() bool {
	at := b.survived.Load()
	return at != nil && time.Since(*at) < scheduler.Settle
}
