package upstream

import (
	"context"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// A client's mailbox stays selected on the server during commands about other mailboxes. Opening it
// again can cost a list of all messages, and changes the content of a virtual mailbox.

// openBox returns the mailbox that c has selected, or nil if no client has it open, or if it may have
// been deleted or renamed.
func (s *Store) openBox(sess *session, c *imapclient.Conn) *box {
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
func (s *Store) beforeStatus(ctx context.Context, sess *session, c *imapclient.Conn, names ...string) []imapclient.Command {
	if !selectsOneOf(c, names) {
		return nil
	}
	if isExchange(c) { // it repeats the numbers of SELECT even after NOOP
		return unselect(c, names...)
	}
	// Cyrus does not report that an empty mailbox was removed. NOOP goes alone, because Dovecot looks
	// for changes only after the last command of a write.
	if c.Exists() > 0 && s.openBox(sess, c) != nil && c.Do(ctx, &imapclient.Noop{}) == nil {
		return nil
	}
	return unselect(c, names...)
}

// unselect returns the commands after which STATUS of these mailboxes is up to date on c. Without
// UNSELECT, c selects the mailbox again. Dovecot needs three times as long for that with a Maildir.
func unselect(c *imapclient.Conn, names ...string) []imapclient.Command {
	switch {
	case !selectsOneOf(c, names):
		return nil
	case c.Caps().Has(imap.CapUnselect):
		return []imapclient.Command{&imapclient.Unselect{}}
	}
	return []imapclient.Command{&imapclient.Select{Mailbox: c.Selected().Name, ReadOnly: true}}
}

// selectsOneOf reports whether c has selected one of these mailboxes.
func selectsOneOf(c *imapclient.Conn, names []string) bool {
	selected := c.Selected().Name
	switch {
	case selected == "":
		return false
	case isExchange(c): // it ignores the case of all names
		return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, selected) })
	}
	return slices.Contains(names, selected)
}

// isExchange reports whether the server's greeting names Microsoft Exchange.
func isExchange(c *imapclient.Conn) bool { return strings.Contains(c.Greeting(), "Microsoft Exchange") }
