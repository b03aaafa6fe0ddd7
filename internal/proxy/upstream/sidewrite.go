package upstream

import (
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A sideWrite sends commands that change something, and need no selected mailbox.
//
// If the selected mailbox was deleted or renamed, Dovecot runs such a command, but ends the connection
// instead of answering. The client would then repeat an APPEND. No earlier answer rules that out, so
// only the client's own mailbox may be selected, as on a direct connection.
type sideWrite struct {
	session *session
	own     *box   // the client's selected mailbox; nil if none may stay selected
	target  string // the mailbox that gets new messages, or ""
}

// newSideWrite returns a sideWrite for a client that has selected a mailbox, or none if the ID is zero.
func (s *Store) newSideWrite(sess *session, selected mailbox.ID) *sideWrite {
	trackedID := sess.trackedID(selected)
	s.mu.Lock()
	own := s.tracked[trackedID]
	s.mu.Unlock()
	if own != nil && own.endIsKnown.Load() {
		own = nil
	}
	return &sideWrite{session: sess, own: own}
}

// leaveTree closes the client's mailbox too if it is root, or below it. root is about to be deleted
// or renamed.
func (w *sideWrite) leaveTree(root string) {
	if w.own != nil && w.session.isInTree(w.own.name, root) {
		w.own = nil
	}
}

// need returns the request for a connection on which no other client loses its mailbox.
func (w *sideWrite) need() connpool.Need {
	need := connpool.Need{Unselects: true}
	if w.own == nil {
		return need
	}
	need.Except = w.own.name
	if w.own.name == w.target { // there the server reports the new messages at once
		need.Near = w.target
	}
	return need
}

// do sends commands on a connection for need. Each command has its own result.
func (w *sideWrite) do(ctx context.Context, c *imapclient.Conn, cmds ...imapclient.Command) {
	_ = c.Do(ctx, slices.Concat(w.leave(c), cmds)...)
}

// leave returns the commands after which c has no mailbox of another client selected.
func (w *sideWrite) leave(c *imapclient.Conn) []imapclient.Command {
	current := c.Selected()
	isOwn := w.own != nil && current.Name == w.own.name && current.UIDValidity == w.own.uidValidity
	switch {
	case current.Name == "" || isOwn:
		return nil
	case c.Caps().Has(imap.CapUnselect):
		return []imapclient.Command{&imapclient.Unselect{}}
	case isInbox(current.Name): // CLOSE would expunge, and no other mailbox is more certain to exist
		return nil
	}
	// Courier refuses APPEND to a mailbox selected by EXAMINE.
	return []imapclient.Command{&imapclient.Select{Mailbox: mailbox.Inbox, ReadOnly: !isInbox(w.target)}}
}
