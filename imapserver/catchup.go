package imapserver

import (
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/tracker"
)

// A write that the store has acknowledged gets OK, even if the view cannot be brought up to date
// afterwards: after NO the client would repeat it. The session is then marked as behind, and its
// next command on messages catches up first or fails. So no command ignores a message whose UID the
// client got from APPENDUID or COPYUID.

// reachWritten brings the view up to a Change that the client's command has made.
func (c *conn) reachWritten(change *mailbox.Change) {
	if err := c.session.view.ReachChange(c.ctx(), change); err != nil {
		c.fallBehind(err)
	}
}

// reachAdded brings the view up to date after a command has added messages to the selected mailbox.
// change is the Change of this command, or nil if the store learns of it later.
func (c *conn) reachAdded(change *mailbox.Change) {
	s, remote := c.session, c.backend.Remote
	switch {
	case change != nil:
		c.reachWritten(change)
	case remote == nil:
	case !s.noModSeqs && !c.lacks(mailstore.ModSeqs):
		if err := s.view.Refresh(c.ctx()); err != nil {
			c.fallBehind(err)
		}
	default:
		change = remote.Look(c.ctx(), s.box)
		if change == nil {
			s.behind = true // the mailbox's watcher logs the cause
			return
		}
		c.reachWritten(change)
	}
}

// fallBehind records that the view lacks the effects of a command that has succeeded.
func (c *conn) fallBehind(cause error) {
	c.session.behind = true
	c.logFailure(zerolog.WarnLevel, "", cause, "changes in the mailbox cannot be sent to the client yet")
}

// catchUpIfBehind prepares a command on messages.
func (c *conn) catchUpIfBehind() error {
	s := c.session
	if !s.behind {
		return nil
	}
	if err := c.catchUp(); err != nil {
		return err
	}
	if !c.byUID {
		return nil // sequence numbers keep the meaning that they had for the client
	}
	return c.tell(false) // commands see only messages that the client was told of
}

// catchUp brings the view up to all changes that were acknowledged before the call, on any node or
// by an upstream.
func (c *conn) catchUp() error {
	s := c.session
	var err error
	if c.backend.Remote == nil {
		err = s.view.Sync(c.ctx())
	} else {
		err = c.pollSelected()
	}
	if err == nil {
		s.behind = false
	}
	return err
}

// pollSelected brings the view up to the state of the mailbox on the upstream.
func (c *conn) pollSelected() error {
	poller, ok := c.backend.Remote.(mailstore.Poller)
	if !ok {
		return nil
	}
	change, err := poller.Poll(c.ctx(), c.session.box)
	if err != nil || change == nil {
		return err
	}
	return c.session.view.ReachChange(c.ctx(), change)
}

// poll asks an upstream for the changes of a mailbox that is being selected. It returns the Change
// up to which they are known, or nil if the mailbox is local or the upstream does not answer. Any
// goroutine may call it.
func (c *conn) poll(box mailbox.ID) *mailbox.Change {
	poller, ok := c.backend.Remote.(mailstore.Poller)
	if !ok {
		return nil
	}
	change, _ := poller.Poll(c.ctx(), box) // the mailbox's watcher logs failures
	return change
}

// reachPolled brings a view up to the result of poll. After a failure the changes are reported later.
func (c *conn) reachPolled(view *tracker.View, change *mailbox.Change) {
	if err := view.ReachChange(c.ctx(), change); err != nil {
		c.log(c.srv.opts.Log.Debug()).Err(err).Msg("command answered without the latest changes")
	}
}
