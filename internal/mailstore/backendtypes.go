package mailstore

import (
	"errors"
	"io"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// This file has the arguments, results and errors of a Backend.

// An Interest chooses mailboxes of an account.
type Interest struct {
	Names []string // as clients write them; the mailboxes need not exist yet
	All   bool     // all mailboxes, including those that are created later
	// With All, INBOX counts as named, so the store publishes its changes as if a client had it open.
	// UnnamedInbox prevents this, for a subscriber that will ignore INBOX.
	UnnamedInbox bool
}

// A Passed is a command for Backend.Pass.
type Passed struct {
	Name      string // in upper case, such as GETACL or "UID X"
	Arguments []imapwire.Value
	UTF8      bool // the client sends and expects mailbox names in UTF-8, not in modified UTF-7
	// Selected is the mailbox that the client has selected, or zero. Commands that begin with UID
	// run in this mailbox, all others without a selected mailbox. ReadOnly is set after EXAMINE.
	Selected mailbox.ID
	ReadOnly bool
}

// A PassedReply is a server's tagged response to a passed command.
type PassedReply struct {
	Type imap.StatusResponseType // OK, NO or BAD
	Code imap.ResponseCode       // with its arguments; empty: none
	Text string
	// Incomplete means that the server has stopped in the middle of a response. The client cannot
	// find the start of the next one, so its connection must end.
	Incomplete bool
	// Change is the command's effect on the selected mailbox, as far as it is known yet, or nil.
	Change *mailbox.Change
}

// Relayed is the answer to Backend.Fetch. One goroutine uses it, and must Close it.
type Relayed interface {
	// AskFlags requests the flags too, for a FETCH that sets \Seen. It must precede the first call of
	// Next.
	AskFlags()

	// Next advances to the next message and returns its UID, or 0 after the last message or a
	// failure. Messages come in any order, each once with all items. Expunged messages are left
	// out. If an existing message is left out or lacks an item, Close returns an error of another
	// kind than Expunged.
	Next() imap.UID

	// Item returns the next item of the message, or nil after the last item or a failure. Items
	// come in any order. An item is valid until the next method call.
	Item() *RelayedItem

	// Flags returns the flags of the current message. ok is false if the backend has not sent them yet.
	Flags() (flags mailbox.Flags, ok bool)

	// Close ends the answer at any point and returns the first error. The error is of kind
	// Unavailable if the server could not be reached or its answer was incomplete. The error wraps
	// message.ErrUnknownEncoding if the server cannot decode a part (RFC 3516 §4.3). Then the
	// messages after the one with this part may be missing.
	Close() error
}

// A RelayedItem is one item of a message.
type RelayedItem struct {
	// Name is ENVELOPE, BODY, BODYSTRUCTURE, RFC822.SIZE, INTERNALDATE, EMAILID, THREADID, SAVEDATE
	// or PREVIEW, and Value is the item's value in the form of a response (RFC 9051 §7.5.2). For a
	// section, Name is empty.
	Name  string
	Value []byte

	// Section is the requested section that this item answers, or nil if Name is set.
	Section *imapwire.FetchSection
	// Data yields Size octets, or fails if the server sends fewer. It is nil if the message has no
	// such section, and for kind imapwire.SectionBinarySize, which has a Size only.
	Data   io.Reader
	Size   int64
	Binary bool // Data may contain NUL, so it is sent as literal8
}

// ErrClosedAfterRefusal is among the causes of an error if the backend has refused to add mail, and has then closed
// the connection. The client gets the refusal, and then BYE.
var ErrClosedAfterRefusal = errors.New("the server has then closed the connection")

// ErrPostLoginRefusal is among the causes of a login's error if a post-login script has turned the user away.
var ErrPostLoginRefusal = errors.New("refused by a post-login script")

// A BadAnswer is among the causes of an error if the backend has answered with BAD.
type BadAnswer struct{ Err error }

func (e BadAnswer) Error() string { return e.Err.Error() }

func (e BadAnswer) Unwrap() error { return e.Err }

// A ConnectError is among the causes of an error if the backend cannot be connected to. A backend that
// refuses a connection by a response, or that refuses or delays a login, causes none.
type ConnectError interface {
	error
	CannotConnect()
}
