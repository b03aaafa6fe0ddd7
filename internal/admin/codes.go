package admin

import (
	"github.com/starling-mail/starling/mailbox"
)

// A Code tells a program why a request was refused. The values are permanent.
type Code string

// The codes.
const (
	CodeNoSuchUser       Code = "no_such_user"
	CodeOtherAccount     Code = "other_account"
	CodeNameTaken        Code = "name_taken"
	CodeProtected        Code = "protected"
	CodeManagedElsewhere Code = "managed_elsewhere"
	CodeMigrating        Code = "migrating"
)

// A CodedError is an error of kind Cannot with a Code.
type CodedError struct {
	Code Code
	Text string
}

func (e *CodedError) Error() string { return e.Text }

func (e *CodedError) Unwrap() error { return &mailbox.Error{Kind: mailbox.Cannot, Text: e.Text} }
