package imapserver

import (
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/mailbox"
)

// An idle client stays connected while its user moves to another server of a pool. This file holds back its
// commands meanwhile.

var _ ending.Relocatable = (*conn)(nil)

// AsSession implements ending.Relocatable.
func (c *conn) AsSession() ending.Session { return (*frontendClient)(c) }

// awaitRelocation precedes each command in tracking mode. It returns the BYE if the command must not run.
func (c *conn) awaitRelocation(command string) error {
	if !c.work.HasStay() { // each command passes here, and a context costs an allocation
		return nil
	}
	isLeaving := func() bool { return c.leaving.Load() != nil }
	stayed, err := c.work.AwaitRelocation(c.ctx(), isLeaving)
	if err != nil {
		return c.byeAfterRelocation(command)
	}
	if !stayed || outlastsOutages(command) {
		return nil
	}
	if c.session != nil {
		// The tracker has flags from the old server until it has read the mailbox again.
		err := c.session.view.Refresh(c.ctx())
		if mailbox.KindOf(err) == mailbox.Unavailable {
			return c.byeAfterRelocation(command)
		}
	}
	c.work.ForgetRelocation()
	return nil
}

// byeAfterRelocation returns the BYE for a command that has waited in vain. Thunderbird gets it only if the command is one
// that it must not repeat, as in any planned end.
func (c *conn) byeAfterRelocation(command string) *byeError {
	c.admit(command)
	return c.leave(ending.Moved)
}
