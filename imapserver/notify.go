package imapserver

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
)

// A notifier has the notifications that a client has requested by NOTIFY (RFC 5465).
type notifier struct {
	// Requested events of the selected mailbox. Fetch has the items to send for each new message,
	// or is nil.
	messages, flags bool
	fetch           *imapwire.FetchItems
	// delayed means that expunges are reported only in IDLE, and at the end of commands without
	// sequence numbers (SELECTED-DELAYED, §6.1.2).
	delayed bool
	// catchUp is set until the client has got all changes from before its NOTIFY SET (§3.1).
	catchUp bool
	// unsent has the new messages of the selected mailbox whose items were not sent yet.
	unsent imap.UIDSet

	others *follower // follows the other mailboxes; nil if no events of them are requested
}

// notifyEvents returns the supported events.
func (c *conn) notifyEvents() imapwire.NotifyEvents {
	events := imapwire.MessageNew | imapwire.MessageExpunge | imapwire.FlagChange | imapwire.MailboxName | imapwire.SubscriptionChange
	if !c.lacks(mailstore.Metadata) {
		events |= metadataEvents
	}
	return events
}

// errTooManyNotifications is the answer to a NOTIFY that would need too much memory.
var errTooManyNotifications = no("NOTIFICATIONOVERFLOW", "too many mailboxes to be notified of")

// notify is NOTIFY (RFC 5465 §3.1).
func (c *conn) notify() error {
	args, err := c.dec.Notify()
	if err != nil {
		return err
	}
	n := &notifier{catchUp: len(args.Groups) > 0 && c.session != nil}
	var others []imapwire.EventGroup
	for i := range args.Groups {
		g := &args.Groups[i]
		switch {
		case g.Events&^c.notifyEvents() != 0:
			return no(imap.ResponseCode("BADEVENT ("+c.notifyEvents().String()+")"), "unsupported event")
		case g.Filter.OfSelected():
			if err := c.watchSelected(n, g); err != nil {
				return err
			}
		case g.Events != 0:
			others = append(others, *g)
		}
	}
	var f *follower
	if len(others) > 0 {
		f, err = c.reporter().follow(others, args.Status)
		if err != nil {
			return err
		}
	}
	c.stopNotifying()
	n.others, c.notifier = f, n
	if f != nil && c.srv.opts.Sharing != nil {
		c.srv.followers.add(c, func() bool { return true })
	}
	return nil
}

// watchSelected sets the events of the selected mailbox.
func (c *conn) watchSelected(n *notifier, g *imapwire.EventGroup) error {
	n.messages = g.Events&imapwire.MessageNew != 0
	n.flags = g.Events&imapwire.FlagChange != 0
	n.delayed = g.Filter == imapwire.NotifySelectedDelayed
	n.fetch = g.Fetch
	if n.fetch == nil {
		return nil
	}
	return c.allowNews(n.fetch)
}

// allowNews checks the FETCH items that a client requests for each new message.
func (c *conn) allowNews(items *imapwire.FetchItems) error {
	if err := c.requireForFetch(items); err != nil {
		return err
	}
	if items.ModSeq {
		if err := c.require(mailstore.ModSeqs, true); err != nil {
			return err
		}
		c.useCondStore()
	}
	// A notification does not mean that somebody has read the message. So it never sets \Seen.
	for i := range items.Sections {
		items.Sections[i].Peek = true
	}
	return nil
}

// stopNotifying ends the notifications that the client has requested.
func (c *conn) stopNotifying() {
	if c.notifier != nil && c.notifier.others != nil {
		c.notifier.others.stop()
		c.srv.followers.remove(c)
	}
	c.notifier = nil
	if c.session != nil {
		c.session.wakeOnChange.Store(false) // tellNow sets it again if the client still listens
	}
}

// notifyOverflow ends all notifications, and tells the client (RFC 5465 §5.8).
func (c *conn) notifyOverflow() {
	c.stopNotifying()
	c.notifier = new(notifier)
	c.untagged(imap.StatusResponseTypeOK, "NOTIFICATIONOVERFLOW", "too many mailboxes, notifications have ended")
}
