package mailbox

import (
	"errors"
	"strings"
)

// A Kind classifies an Error. The imapserver and lmtp packages choose their responses by it.
type Kind uint8

// The kinds of errors. Errors without a Kind count as Other: a fault of the server.
const (
	Other         Kind = iota
	NonExistent        // no such mailbox, message, user
	AlreadyExists      // the name is taken
	OverQuota          // the change would exceed a quota
	TooBig             // one message is larger than allowed
	Limit              // another limit: a configured one, or a full disk
	Unavailable        // temporary: the store is down or shutting down; nothing was changed
	NoPerm             // the user lacks the right
	Cannot             // always impossible: an invalid name, deleting INBOX
	InUse              // locked by another client or process
	Expunged           // the message was expunged
	Corrupt            // the stored data are damaged
	Unknown            // it is unknown whether the change was made: do not simply repeat it
)

var kindNames = [...]string{"internal error", "does not exist", "already exists", "over quota", "too big",
	"limit reached", "temporarily unavailable", "not permitted", "not possible", "in use", "expunged", "corrupt", "outcome unknown"}

// String returns a description that may be shown to clients.
func (k Kind) String() string { return kindNames[k] }

// An Error is an error with a Kind.
type Error struct {
	Kind Kind
	Op   string // the attempted operation: "append", "create mailbox"
	// Text explains the error to the client, without internal details. If it is empty, clients get
	// Kind.String().
	Text string
	// Code is the response code (RFC 5530) with which another server has refused the operation. If
	// it is empty, clients get the code for Kind. With NoCode they get none.
	Code string
	Err  error // the cause, for the log; may be nil
}

// NoCode is the Code of a refusal for which the other server gave no reason.
const NoCode = "-"

// Error returns the full text for the log.
func (e *Error) Error() string {
	s := e.Op
	switch {
	case e.Text != "":
		s += ": " + e.Text
	case e.Kind != Other || e.Err == nil: // the cause explains an internal error best
		s += ": " + e.Kind.String()
	}
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return strings.TrimPrefix(s, ": ") // Op may be empty
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// NoSpace returns the Error for a write to a full disk.
func NoSpace(op string, cause error) error {
	return &Error{Kind: Limit, Op: op, Text: "no space left on the server's disk", Err: cause}
}

// KindOf returns the kind of the first Error in err's tree, or Other if there is none.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return Other
}
