package mta

import (
	"errors"
	"fmt"
)

// The values of Error.Step.
const (
	stepConnect  = "connect"
	stepGreeting = "greeting"
	stepEHLO     = "EHLO"
	stepMail     = "MAIL"
	stepRcpt     = "RCPT"
	stepData     = "DATA"
	stepText     = "end of DATA"
)

// closing is the reply with which an MTA ends the connection (RFC 5321 §3.8).
const closing = 421

// ErrNotConfigured is the cause of all errors of a Client without an Address.
var ErrNotConfigured = errors.New("sieve.smtp is not set")

var (
	errNoUTF8  = errors.New("an address needs SMTPUTF8, which the MTA does not offer")
	errControl = errors.New("an address has a control character")
)

// An Error is a refusal by the MTA, or a failure without a reply.
type Error struct {
	Step string // such as "connect" or "RCPT"
	Code int    // of the reply; 0 if there was none
	Text string // of the reply, as one line
	Err  error  // the cause if there was no reply
}

// Error returns the step with its reply or cause.
func (e *Error) Error() string {
	if e.Code == 0 {
		return fmt.Sprintf("%s: %v", e.Step, e.Err)
	}
	return fmt.Sprintf("%s: %d %s", e.Step, e.Code, e.Text)
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Permanent reports whether another attempt would fail too.
func (e *Error) Permanent() bool {
	return e.Code >= 500 || e.Err == ErrNotConfigured || e.Err == errNoUTF8 || e.Err == errControl
}

// Deferred reports whether the MTA has asked for another attempt. It then certainly lacks the mail.
func (e *Error) Deferred() bool { return e.Code/100 == 4 }

func (e *Error) endsConnection() bool { return e.Code == closing || e.Code == 0 && !e.Permanent() }
