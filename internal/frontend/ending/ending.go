// Package ending has the two ways in which a node ends sessions of any protocol
// (docs/guides/administration.md#how-sessions-end).
//
// A planned end lets running work finish. The operation makes a [Plan], and adds its sessions. Each session
// keeps its [Work] up to date, and the Plan chooses the moment. An urgent end waits for nothing.
// One table has the policy for each [Cause].
package ending

import (
	"io"
	"time"
)

// A Reason tells a client why its connection ends.
type Reason string

func (r Reason) Error() string { return string(r) }

// Moved is the reason after a reload, a move or a migration.
const Moved Reason = "the server or its settings have changed, log in again"

// A Conn is a connection that the node can end. Any goroutine may call its methods, also repeatedly.
type Conn interface {
	// Leave makes the connection say goodbye as soon as the protocol allows. It does not wait.
	Leave(Reason)
	// Close ends the connection immediately.
	Close() error
}

// A Session is a Conn whose work a Plan waits for. It must be comparable.
type Session interface {
	Conn
	Work() *Work
	// User returns the name by which administrators know the user, or "".
	User() string
}

// A Downloader is a Session that reports the activity Downloading.
type Downloader interface {
	Session
	// EndDownload ends the session if its running download is between two messages. It does not wait. After
	// Work.DownloadsEnd, a Plan repeats the call while the download runs.
	EndDownload()
	// LastSent returns when data has last left the socket's buffer, or the zero time if that is unknown.
	LastSent() time.Time
}

// A Holder is a mailbox.CredentialHolder that has a Session.
type Holder interface {
	// EndBy adds the session to a Plan.
	EndBy(*Plan)
}

// CloseSoon completes the urgent end of a connection that is saying goodbye already.
func CloseSoon(c io.Closer) {
	time.AfterFunc(GoodbyeTime, func() { c.Close() })
}
