package imapserver

import (
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy/imaprelay"
	"github.com/starling-mail/starling/mailbox"
)

// This file has the ends of a client in both modes. It tells package ending what the client is doing.

// A moveStep counts a client's commands from a COPY on. With STORE and EXPUNGE, that moves messages.
type moveStep uint8

const (
	notMoving     moveStep = 0
	firstMoveStep moveStep = 1
	// lastMoveStep leaves room for a few commands in between, such as NOOP or a second STORE.
	lastMoveStep moveStep = 6
)

// next returns the step after a command, and whether the command continues a move.
func (m moveStep) next(name string) (_ moveStep, continues bool) {
	switch strings.TrimPrefix(name, "UID ") {
	case "COPY":
		return firstMoveStep, false
	case "STORE", "NOOP", "CHECK", "FETCH", "SEARCH", "STATUS":
		if m != notMoving && m < lastMoveStep {
			return m + 1, true
		}
	case "EXPUNGE", "CLOSE":
		return notMoving, m != notMoving
	}
	return notMoving, false
}

// admit reports whether a command may begin. Late in a planned end, only the rest of a move may. Thunderbird
// could lose mail by repeating a refused command, so it is only kept from adding mail.
func (c *client) admit(name string) bool {
	thunderbird := c.thunderbird()
	if thunderbird != nil {
		thunderbird.noteArrival(c)
	}
	next, continues := c.moving.next(name)
	mayBeLate := continues || thunderbird != nil && !addsMail(name)
	if c.work.Closing() && !mayBeLate {
		return false
	}
	c.moving = next
	if thunderbird != nil {
		thunderbird.begin(c, name, continues)
	}
	return true
}

// beginWrite precedes a change in the store. After an error, the change must not be made.
func (c *client) beginWrite() error { return c.setActivity(ending.Running | ending.Writing) }

// endWork is called when the client has got all answers.
func (c *client) endWork() {
	if c.work.Activity()&ending.Running == 0 {
		return
	}
	if c.loggedIn.Load() {
		c.work.Touch(c.lastWrite)
	}
	_ = c.setActivity(0) // the Plan wakes a connection that it has stopped
}

// setActivity returns the BYE if a planned end has stopped the connection.
func (c *client) setActivity(a ending.Activity) error {
	if c.moving != notMoving {
		a |= ending.Moving
	}
	if c.idle != "" {
		a |= ending.Waiting
	}
	thunderbird := c.thunderbird()
	if thunderbird.isDownloading() {
		a |= ending.Downloading
	}
	if !c.work.Set(a) {
		return c.plannedBye()
	}
	if thunderbird != nil {
		thunderbird.noteActivity(c, a)
	}
	return nil
}

// checkStopped returns the BYE for a long command that only reads, if its time is up or its login was
// revoked. Any goroutine may call it.
func (c *client) checkStopped() error {
	if err := c.revocation(); err != nil {
		return err
	}
	lateInShutdown := c.work.Closing() && c.srv.closing.Err() != nil // its limit would leave no time for BYE
	if lateInShutdown && c.thunderbird() == nil || c.work.Stopped() {
		return c.plannedBye()
	}
	return c.checkDownload()
}

// checkDownload precedes each message of a download. It returns the BYE if the download's time is up.
func (c *client) checkDownload() error {
	if c.downloadIsLate() {
		return c.plannedBye()
	}
	return nil
}

func (c *client) plannedBye() error { return c.leave(c.work.Reason()) }

// leave records why the connection must end, unless there is an earlier reason. It returns the one that counts.
func (c *client) leave(why frontend.Reason) *byeError {
	bye := byeFor(why)
	bye.planned = c.work.Planned()
	c.leaving.CompareAndSwap(nil, bye)
	return c.leaving.Load()
}

// disconnectNow is the urgent end, with the given BYE. It returns false if the connection is already about to end.
func (c *client) disconnectNow(why *byeError) bool {
	if !c.leaving.CompareAndSwap(nil, why) { // before Wake, so that the connection sees it
		return false
	}
	c.spot.Wake()
	ending.CloseSoon((*clientSockets)(c))
	return true
}

// Revoked implements mailbox.CredentialHolder.
func (c *client) Revoked(why *mailbox.Error) {
	bye := &byeError{code: imap.ResponseCodeUnavailable, text: why.Text, fault: true}
	if why.Kind == mailbox.NoPerm {
		bye.code = imap.ResponseCodeExpired
	}
	if why.Code != "" {
		bye.code = imap.ResponseCode(why.Code)
	}
	c.disconnectNow(bye)
}

// closeSockets interrupts all reads and writes for the client. Any goroutine may call it.
func (c *client) closeSockets() error {
	c.work.End()
	thunderbird := c.thunderbird()
	needsGoodbye := thunderbird.needsGoodbye()
	if needsGoodbye {
		thunderbird.interrupt(c) // first, so that a relay knows why its link closes
	}
	if c.loggedIn.Load() && isRelayed(c.credential) {
		c.credential.(imaprelay.Backend).Link().Close()
	}
	if needsGoodbye {
		return nil
	}
	return (*clientStream)(c).Close()
}

// clientSockets is a client whose Close also concerns the link of a relay.
type clientSockets client

func (s *clientSockets) Close() error { return (*client)(s).closeSockets() }

// A clientStream is a client whose Close concerns only the client's socket.
type clientStream client

func (s *clientStream) Close() error {
	defer s.spot.Wake() // closing a parked socket wakes nobody
	return s.stream.Close()
}
