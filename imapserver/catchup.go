package imapserver

import (
	"errors"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// A write that the store has acknowledged gets OK, even if the view cannot be brought up to date
// afterwards: after NO the client would repeat it. The session is then marked as behind, and its
// next command on messages catches up first or fails. So no command ignores a message whose UID the
// client got from APPENDUID or COPYUID.

// A goal says which changes a command needs in the view.
type goal uint8

const (
	// allChanges are all that were acknowledged before the call, on any node or by a backend.
	allChanges goal = iota
	// polledChanges are those that reach this node only on request. NOOP must report them.
	polledChanges
	// unwatchedChanges are like polledChanges, but only if no connection watches the mailbox.
	unwatchedChanges
)

// errNoAnswer means that a backend has not reported its changes in time. The mailbox's watcher logs
// the cause.
var errNoAnswer = errors.New("the backend has not reported its changes")

// catchUp brings the view up to a goal. It is the only way for a command to get changes of others for
// which it has no Change or mod-sequence.
func (c *conn) catchUp(to goal) error {
	s := c.session
	if s.behind && to == polledChanges {
		to = allChanges
	}
	if err := c.account.mailboxes.catchUp(c, to); err != nil {
		return err
	}
	if to == allChanges {
		s.behind = false
	}
	return nil
}

// catchUpIfBehind prepares a command on messages.
func (c *conn) catchUpIfBehind(command string) error {
	if !c.session.behind {
		return nil
	}
	if err := c.catchUp(allChanges); err != nil {
		return err
	}
	if !c.byUID {
		return nil // sequence numbers keep the meaning that they had for the client
	}
	if command == "UID FETCH" && c.account.onBackend() {
		return nil // see announceFetched
	}
	return c.tellExists() // commands see only messages that the client was told of
}

// announceNew tells the client of new messages, so that its command includes them, as a backend's would.
func (c *conn) announceNew() error {
	if !c.account.onBackend() || len(c.session.view.Untold()) == 0 {
		return nil
	}
	return c.tellExists()
}

// announceFetched is announceNew for a FETCH whose UIDs go beyond the messages that the client knows.
func (c *conn) announceFetched(set imap.NumSet) error {
	uids, isUIDs := set.(imap.UIDSet)
	if !isUIDs || imap.IsSearchRes(set) {
		return nil
	}
	_, last := c.session.view.Told()
	for _, r := range uids {
		hasStar := r.Start == 0 || r.Stop == 0
		if hasStar || max(r.Start, r.Stop) > last {
			return c.announceNew()
		}
	}
	return nil
}

// announceNamed is announceNew for a command that names new messages, whose UIDs the client may have
// from another connection. With "*" alone it does not mean mail that it has never heard of.
func (c *conn) announceNamed(set imap.UIDSet) error { return c.announceUpTo(highestNamed(set)) }

// highestNamed returns the highest UID that a client's set has as a number, or 0.
func highestNamed(set imap.UIDSet) (highest imap.UID) {
	for _, r := range set {
		highest = max(highest, r.Start)
		if r.Stop != maxUID { // some clients write it for "*"
			highest = max(highest, r.Stop)
		}
	}
	return highest
}

// announceUpTo is announceNamed for the result of highestNamed.
func (c *conn) announceUpTo(highest imap.UID) error {
	if !c.account.onBackend() {
		return nil
	}
	if _, last := c.session.view.Told(); highest <= last {
		return nil
	}
	if !c.session.view.Untold().Contains(highest) {
		if err := c.catchUp(polledChanges); err != nil {
			return err
		}
	}
	return c.announceNew()
}

// announceSearched is announceNamed for the UIDs among search keys. Some clients look for new mail
// only by searching, so it does not rely on the last poll of a mailbox.
func (c *conn) announceSearched(keys imapwire.SearchKey) error {
	if err := c.catchUp(unwatchedChanges); err != nil {
		return err
	}
	if err := c.announceNew(); err != nil {
		return err
	}
	var highest imap.UID
	imapwire.EveryKey(keys, func(key imapwire.SearchKey) bool {
		if k, isSet := key.(imapwire.SearchSet); isSet {
			uids, _ := k.Set.(imap.UIDSet)
			highest = max(highest, highestNamed(uids))
		}
		return true
	})
	return c.announceUpTo(highest)
}

// reachWritten brings the view up to a Change that the client's command has made.
func (c *conn) reachWritten(change *mailbox.Change) {
	if err := c.account.mailboxes.reachWritten(c, change); err != nil {
		c.fallBehind(err)
	}
}

// reachAdded brings the view up to date after a command has added messages to the selected mailbox.
// change is the Change of this command, or nil if the store learns of it later. appended has the
// new UIDs, if they are known.
func (c *conn) reachAdded(change *mailbox.Change, appended imap.UIDSet) {
	if change != nil {
		c.reachWritten(change)
		return
	}
	if err := c.account.mailboxes.reachAdded(c, appended); err != nil {
		c.fallBehind(err)
	}
}

// fallBehind records that the view lacks the effects of a command that has succeeded.
func (c *conn) fallBehind(cause error) {
	c.session.behind = true
	if !errors.Is(cause, errNoAnswer) {
		c.logFailure(zerolog.WarnLevel, "", cause, "changes in the mailbox cannot be sent to the client yet")
	}
}
