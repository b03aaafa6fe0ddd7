package imapclient

import (
	"errors"
	"fmt"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/refusal"
)

// ErrClosed is the cause in a *NetworkError after Close or Logout.
var ErrClosed = errors.New("connection is closed")

// A StatusError is a server's NO or BAD to a command (RFC 9051 §7.1.2, §7.1.3). The connection
// stays usable, unless the server has refused a login by an untagged NO and has closed it.
//
// A command whose arguments cannot be written gets a BAD too, without being sent.
type StatusError struct {
	Command string // such as "UID FETCH"; never its arguments
	Type    imap.StatusResponseType
	Code    imap.ResponseCode // upper case, such as NONEXISTENT, TRYCREATE, OVERQUOTA; empty without a code
	Text    string            // the server's text for people, at most 1 KiB
	Alert   string            // the text of untagged ALERTs before a refused login

	arguments refusal.Arguments // of the command
	untagged  bool              // see refusal.Response.Untagged
	unsent    bool              // the BAD is the writer's
}

func (e *StatusError) Error() string {
	if e.unsent {
		return fmt.Sprintf("%s was not sent: %s", e.Command, e.Text)
	}
	if e.Code != "" {
		return fmt.Sprintf("%s: server says %s [%s] %q", e.Command, e.Type, e.Code, e.Text)
	}
	return fmt.Sprintf("%s: server says %s %q", e.Command, e.Type, e.Text)
}

// A ByeError is a server's BYE (RFC 9051 §7.1.5): the connection has ended.
type ByeError struct {
	Code imap.ResponseCode // as in StatusError
	Text string
}

func (e *ByeError) Error() string {
	if e.Code != "" {
		return fmt.Sprintf("server says BYE [%s] %q", e.Code, e.Text)
	}
	return fmt.Sprintf("server says BYE %q", e.Text)
}

// A ProtocolError reports a response with invalid syntax, at a wrong time, or over a limit. The
// connection has ended.
type ProtocolError struct {
	Msg string // contains nothing that the server sent
}

func (e *ProtocolError) Error() string { return "server broke the protocol: " + e.Msg }

// A NetworkError reports a connection that failed to open or has ended. Err may be a timeout
// (os.ErrDeadlineExceeded), the cause of a context that ended, io.EOF, or ErrClosed.
type NetworkError struct {
	Op  string // "dial", "TLS", "read", "write", "wait" or "close"
	Err error
}

func (e *NetworkError) Error() string {
	text := e.Err.Error()
	if strings.HasPrefix(text, e.Op+" ") { // "dial tcp ..."
		return text
	}
	return e.Op + ": " + text
}

// Unwrap returns the cause.
func (e *NetworkError) Unwrap() error { return e.Err }

// CodeOf returns the response code of the NO, BAD or BYE in err's tree, or "".
func CodeOf(err error) imap.ResponseCode {
	if e, ok := errors.AsType[*StatusError](err); ok {
		return e.Code
	}
	if e, ok := errors.AsType[*ByeError](err); ok {
		return e.Code
	}
	return ""
}

// VerdictOf returns the meaning of the NO or BAD in err's tree. Of a BYE, only the code counts. For
// other errors the result is zero.
func VerdictOf(err error) refusal.Verdict {
	if e, ok := errors.AsType[*StatusError](err); ok {
		return refusal.Classify(refusal.Response{
			Command:   e.Command,
			Type:      e.Type,
			Code:      e.Code,
			Text:      e.Text,
			Arguments: e.arguments,
			Untagged:  e.untagged,
		})
	}
	if e, ok := errors.AsType[*ByeError](err); ok {
		return refusal.Classify(refusal.Response{Type: imap.StatusResponseTypeBye, Code: e.Code})
	}
	return refusal.Verdict{}
}

// newStatusError returns the error for the refusal s of the command p.
func (c *Conn) newStatusError(p *pending, s *status) *StatusError {
	selected := refusal.Arguments(" " + c.selected.Name) // a client has chosen it too
	return &StatusError{Command: p.cmd.name(), Type: s.kind, Code: s.code, Text: s.text, arguments: p.arguments + selected}
}

// unsentError returns the error for a command that the writer rejects.
func unsentError(cmd Command, text string) *StatusError {
	return &StatusError{Command: cmd.name(), Type: imap.StatusResponseTypeBad, Text: text, unsent: true}
}

// ReasonOf returns the reason in the text of the NO or BAD in err's tree, or Unclear.
func ReasonOf(err error) refusal.Reason { return VerdictOf(err).Reason }

// ConnectionLimit reports whether a login was refused because the user has too many connections
// (RFC 5530 §3).
func ConnectionLimit(err error) bool { return VerdictOf(err).Scope == refusal.Connections }

// LoginRefused reports whether the server has refused the user name, password or token itself. It
// returns false for temporary errors. If the refusal has no response code, the server's text must
// say that the credentials are wrong.
func LoginRefused(err error) bool { return VerdictOf(err).Scope == refusal.Secret }

// IgnoreRefusal returns nil for a server's NO or BAD to an optional command, otherwise err.
func IgnoreRefusal(err error) error {
	if _, ok := errors.AsType[*StatusError](err); ok {
		return nil
	}
	return err
}
