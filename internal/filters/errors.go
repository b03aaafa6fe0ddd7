package filters

import (
	"errors"
	"fmt"

	"github.com/starling-mail/starling/mailbox"
)

// A Reason says why a change is refused. The comments name the response codes of RFC 5804 §1.3.
type Reason int

// The reasons of an Error.
const (
	InvalidName   Reason = iota + 1
	InvalidScript        // it does not compile, or it sends mail and there is no MTA
	TooLarge             // QUOTA/MAXSIZE: one script is longer than sieve.MaxScriptSize
	NoSpace              // QUOTA: all annotations together would exceed store.annotation_size
	NonExistent          // NONEXISTENT
	AlreadyExists        // ALREADYEXISTS; for an Import, the user has other scripts
	IsActive             // ACTIVE
	InvalidSetting
)

// An Error is the refusal of a change. Any other error of an Editor is the store's.
type Error struct {
	Reason Reason
	Text   string // for the user; the fault of a script begins with its line
}

func refuse(reason Reason, format string, args ...any) error {
	return &Error{Reason: reason, Text: fmt.Sprintf(format, args...)}
}

// Error returns the text.
func (e *Error) Error() string { return e.Text }

// Unwrap gives the error a mailbox.Kind.
func (e *Error) Unwrap() error {
	kind := mailbox.Cannot
	switch e.Reason {
	case TooLarge:
		kind = mailbox.TooBig
	case NoSpace:
		kind = mailbox.Limit
	case NonExistent:
		kind = mailbox.NonExistent
	case AlreadyExists:
		kind = mailbox.AlreadyExists
	}
	return &mailbox.Error{Kind: kind, Text: e.Text}
}

// ErrRejected is in the error of a delivery whose filter has rejected the mail.
var ErrRejected = errors.New("rejected by a filter")
