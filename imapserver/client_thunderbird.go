package imapserver

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/frontend/ending"
)

// After BYE, Thunderbird forgets its command, and stays away until its next scheduled check. If the connection
// just closes, it repeats the user's whole action on a new one. So a planned end omits BYE, unless a repeat could
// duplicate or lose mail (docs/reference/quirks.md).
//
// Any download may be a move to a local folder. Thunderbird deletes mail that it has not saved if it repeats such
// a move, or if the STORE after the download fails. So a download either gets NO, or lasts until the next command.
// A long list of flags or headers may precede the download in the same action. It is treated alike, but gets BYE.

// thunderbirdName is the whole name in the ID of the desktop program. "Thunderbird for Android" is another one.
const thunderbirdName = "Thunderbird"

// longAnswer is the size in bytes from which an answer can be on a slow link for longer than ending.IdleAfter.
const longAnswer = 16 << 10

// A thunderbirdState describes Thunderbird's latest command. Thunderbird sends one command at a time.
type thunderbirdState struct {
	// Only the owner of the connection uses these fields.

	// command is the name of the latest command that was admitted, without UID.
	command string
	// fetched counts the bytes of the answer if that command is FETCH.
	fetched int

	// download is the tag of that command if it asks for mail, and otherwise nil. It stays after the answer,
	// because Thunderbird may be reading the mail from socket buffers long after the node has sent it.
	download atomic.Pointer[string]
	// mustNotRepeat is set until the answer to a command whose action could duplicate or lose mail if it were
	// repeated. For a command that adds mail, it is set from the moment at which the command may take effect.
	mustNotRepeat atomic.Bool
	// beganLate is set if the command has begun when other clients could begin no new work.
	beganLate atomic.Bool
	// reporter can write to the client while a conn runs its command. Otherwise it is nil.
	reporter atomic.Pointer[progressReporter]
}

// thunderbird returns nil for all other clients. Any goroutine may call it.
func (c *client) thunderbird() *thunderbirdState {
	if id := c.program.Load(); id != nil {
		return id.thunderbird
	}
	return nil
}

// noteArrival precedes each command. Those after a download complete it, as they do after a COPY.
func (t *thunderbirdState) noteArrival(c *client) {
	if t.isDownloading() {
		c.work.Touch(time.Now()) // the client was reading, not silent
	}
	t.fetched = 0
	if t.download.Swap(nil) != nil {
		c.moving = firstMoveStep
	}
}

// isDownloading reports whether the session has the activity ending.Downloading. t may be nil.
func (t *thunderbirdState) isDownloading() bool {
	return t != nil && (t.download.Load() != nil || t.fetched >= longAnswer)
}

// countOutput precedes output of this size. It reports whether the caller must set the activity again.
func (c *client) countOutput(size int) bool {
	t := c.thunderbird()
	if t == nil || t.command != "FETCH" || t.isDownloading() {
		return false
	}
	t.fetched += size
	return t.isDownloading()
}

// begin records a command that was admitted.
func (t *thunderbirdState) begin(c *client, name string, continuesMove bool) {
	t.command = strings.TrimPrefix(name, "UID ")
	t.beganLate.Store(c.work.Closing())
	mayBeginMove := t.command == "SELECT" || t.command == "CHECK" || t.command == "FETCH"
	if mayBeginMove || continuesMove {
		t.mustNotRepeat.Store(true)
	}
}

// noteDownload records that the running command asks for the text of messages. The caller then sets the activity.
func (t *thunderbirdState) noteDownload(c *client, tag string) {
	t.download.Store(&tag)
	c.moving = notMoving
}

// noteActivity follows each change of the session's activity.
func (t *thunderbirdState) noteActivity(c *client, a ending.Activity) {
	if a&ending.Writing != 0 && addsMail(t.command) {
		t.mustNotRepeat.Store(true)
	}
	if a&ending.Writing != 0 && t.command == "APPEND" {
		// NOOP, and the removal of an older draft, complete an upload as STORE and EXPUNGE complete a move.
		c.moving = firstMoveStep
	}
	if a&ending.Running == 0 {
		t.reporter.Store(nil) // its buffers return to their pool
	}
}

// noteAnswer records that the running command gets its tagged response.
func (c *client) noteAnswer() {
	if t := c.thunderbird(); t != nil {
		t.mustNotRepeat.Store(false)
	}
}

// needsGoodbye reports whether just closing the connection could duplicate or lose mail. t may be nil.
func (t *thunderbirdState) needsGoodbye() bool { return t != nil && t.mustNotRepeat.Load() }

// downloadIsLate reports whether a download must end before its next message. Any goroutine may call it.
func (c *client) downloadIsLate() bool {
	t := c.thunderbird()
	isRunning := t.needsGoodbye() && c.work.Activity()&ending.Downloading != 0
	return isRunning && (t.beganLate.Load() || c.work.DownloadsEnd())
}

// EndDownload implements ending.Downloader.
func (c *client) EndDownload() {
	if reporter := c.thunderbird().reporter.Load(); reporter != nil {
		go reporter.closeStalledDownload(c) // it ends with the stream at the latest
	}
	c.spot.Wake() // a relay sends the NO itself
}

// LastSent implements ending.Downloader.
func (c *client) LastSent() time.Time {
	lastSent, _ := c.stream.Delivery()
	return lastSent
}

// encodeGoodbye writes Thunderbird's last responses. Any goroutine may call it.
func (t *thunderbirdState) encodeGoodbye(e *imapwire.Encoder, c *client, bye *byeError) {
	unanswered := t.needsGoodbye()
	download := t.download.Load()
	if !bye.planned || c.work.Urgent() || unanswered && download == nil {
		e.Status("", imap.StatusResponseTypeBye, bye.code, bye.text)
		return
	}
	if unanswered {
		e.Status(*download, imap.StatusResponseTypeNo, "", bye.text)
	}
	// In IDLE, now or after its pause, any response makes Thunderbird notice the closed connection.
	e.Status("", imap.StatusResponseTypeOK, "", bye.text)
}

// interrupt sends the goodbye in place of the response to the running command, and closes the client's stream. It
// does not wait.
func (t *thunderbirdState) interrupt(c *client) {
	c.leave(c.work.Reason())
	if reporter := t.reporter.Load(); reporter != nil {
		go reporter.closeBetweenResponses(c) // it ends with the stream at the latest
	}
	c.spot.Wake() // a relay sends the goodbye itself
	ending.CloseSoon((*clientStream)(c))
}

// awaitDelivery keeps a node that shuts down running until the client's system has the end of a download. The
// socket's buffer would vanish with the network of a container. The planned end limits the wait.
func (c *client) awaitDelivery() {
	if c.srv.closing.Err() == nil || c.work.Activity()&ending.Downloading == 0 {
		return
	}
	for !c.work.Ended() {
		if _, waits := c.stream.Delivery(); !waits {
			return
		}
		time.Sleep(ending.CheckInterval)
	}
}
