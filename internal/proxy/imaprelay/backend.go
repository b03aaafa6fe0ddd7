package imaprelay

import (
	"net"

	"github.com/starling-mail/starling/internal/network/nonblock"
	"github.com/starling-mail/starling/mailbox"
)

// A Backend is the Credential of a relayed login. It has the client's own connection to the backend,
// which Release closes. Any goroutine may call the methods.
type Backend interface {
	mailbox.Credential
	// Link returns the connection.
	Link() *Link
	// Follow passes the hints for the account to f, until Release. It is called at most once.
	Follow(f Follower)
	// Changed tells the account's other sessions, on all nodes, that a mailbox has changed.
	Changed(Mailbox)
}

// A Follower is a session that wants hints. Any goroutine may call its methods, which do not wait.
type Follower interface {
	// Selected returns the selected mailbox. Its name is empty if there is none.
	Selected() Mailbox
	// Idling reports whether the client is in IDLE.
	Idling() bool
	// Hint says that this mailbox may have changed.
	Hint()
}

// A Link is a connection to a backend, right after the login. One goroutine at a time may read, and
// one may write. Any goroutine may close it.
type Link struct {
	Conn
	// Socket is below Conn and its TLS. If it is nil, reads and writes wait as usual.
	Socket *nonblock.Socket
	// Fenced means that each write first checks the lease of a pool's server, and may wait for its lock.
	Fenced bool
	// Encrypted means that the connection has TLS.
	Encrypted bool
	// Login has the backend's responses to the login. The session clears it, to save memory.
	Login *Login
}

// A Conn carries the bytes of a Link, and tells operators how the backend fares.
type Conn interface {
	net.Conn
	// CloseWrite tells the backend that no more input comes. It counts as a write, and needs an empty
	// backlog.
	CloseWrite() error
	// Sent says that the backend must answer a command other than LOGOUT, and Received that it has
	// sent data.
	Sent()
	Received()
	// Completed gets the answer to each command.
	Completed(Result)
}

// A Login has the data that the backend has sent before the session began.
type Login struct {
	Capabilities []string
	Alerts       []string
	Unread       []byte // input after the last response of the login
}
