package upstream

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A readTarget is a mailbox to read messages from: its name on the server, and the account's
// connections.
type readTarget struct {
	session    connpool.Session
	owner      uint64        // see box.contentKey
	want       wantedMailbox // read-only if possible, so that \Recent does not change
	hasModSeqs bool          // the server numbers the changes
	// noteUse is called before commands use the mailbox on a connection.
	noteUse func(c *imapclient.Conn)
	catchUp func(ctx context.Context, c *imapclient.Conn) error // see box.catchUp
	// gone is called when the mailbox turns out to be deleted or replaced.
	gone func(kind mailbox.EventKind)
}

// readTarget returns the target for reading a mailbox.
func (s *Store) readTarget(ctx context.Context, id mailbox.ID) (readTarget, error) {
	b, err := s.box(ctx, id, "read messages")
	if err != nil {
		return readTarget{}, err
	}
	return readTarget{
		session:    b.session.Session,
		owner:      b.contentKey(),
		want:       b.want(b.session.mayExamine()),
		hasModSeqs: b.serverNumbersChanges(),
		noteUse:    b.noteUse,
		catchUp:    b.catchUp,
		gone:       func(kind mailbox.EventKind) { s.gone(b, kind) },
	}, nil
}

// lease returns a connection for reading the mailbox.
func (p readTarget) lease(ctx context.Context) (*connpool.Lease, error) {
	l, err := p.session.Get(ctx, p.want.need())
	if err != nil && mailbox.KindOf(err) == mailbox.Other {
		err = unavailable(err)
	}
	return l, err
}

// A selection ensures that a connection has the right mailbox selected. If necessary, it opens
// the mailbox in one write with the first command. The results of that command may be used only after
// check has succeeded.
type selection struct {
	readTarget
	c       *imapclient.Conn
	sel     *imapclient.Select   // nil if the mailbox was selected already
	pending []imapclient.Command // commands to send before the next one
}

// selection prepares c for reading messages up to a UID.
func (p readTarget) selection(c *imapclient.Conn, upTo imap.UID) *selection {
	p.noteUse(c)
	v := &selection{readTarget: p, c: c}
	// The server may not have reported all messages on c that it has reported to a watcher (RFC
	// 9051 §5.2). So select the mailbox again. A NOOP in the same write would not be enough:
	// Dovecot looks for new messages only after the following command.
	if !p.want.suits(c.Selected()) || upTo >= c.UIDNext() {
		v.sel = &imapclient.Select{Mailbox: p.want.name, ReadOnly: p.want.readOnly && !isWritable(c, p.want.name)}
		v.pending = []imapclient.Command{v.sel}
	}
	return v
}

// isWritable reports whether c has selected the mailbox for changes. If a command that only reads has
// to select it again, it stays so, because the next command may change messages.
func isWritable(c *imapclient.Conn, mailbox string) bool {
	s := c.Selected()
	return s.Name == mailbox && !s.ReadOnly
}

// takePending returns the commands to send before the next command. Further calls return nil.
func (v *selection) takePending() []imapclient.Command {
	before := v.pending
	v.pending = nil
	return before
}

// check returns an error if another mailbox, or none, is selected. Call it only after the server
// has answered a command.
func (v *selection) check() error {
	if v.sel != nil && v.sel.Err != nil {
		err := boxFault("select mailbox", v.want.name, v.sel.Err)
		if mailbox.KindOf(err) != mailbox.NonExistent {
			return err
		}
		v.gone(mailbox.EventDeleted)
		return &mailbox.Error{Kind: mailbox.Expunged, Op: "select mailbox", Err: v.sel.Err}
	}
	if v.c.Selected().UIDValidity != v.want.uidValidity {
		v.gone(mailbox.EventUIDValidityChanged)
		return &mailbox.Error{Kind: mailbox.Expunged, Op: "select mailbox", Err: ErrUIDValidity}
	}
	return nil
}
