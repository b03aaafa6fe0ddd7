package conn

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"
)

// ErrClosed is the cause in a *NetworkError after Close or Logout.
var ErrClosed = errors.New("connection is closed")

// A StatusError is a server's NO or BAD to a command (RFC 9051 §7.1.2, §7.1.3). The connection
// stays usable.
type StatusError struct {
	Command string // such as "UID FETCH"; never its arguments
	Type    imap.StatusResponseType
	Code    imap.ResponseCode // upper case, such as NONEXISTENT, TRYCREATE, OVERQUOTA; empty without a code
	Text    string            // the server's text for people, at most 1 KiB
	Alert   string            // the text of untagged ALERTs before a refused login
}

func (e *StatusError) Error() string {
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

// A Reason is the reason for a refusal, found in the server's text. Many servers send no response
// code, or a misleading one, because RFC 5530 defined the codes late.
type Reason uint8

// Reasons for a refusal.
const (
	Unclear            Reason = iota // the text gives no known reason
	Temporary                        // something behind the server has failed
	Throttled                        // too many requests of this user
	TooManyConnections               // the user's limit of connections is reached
	Locked                           // another program uses the mailbox
	NonExistent                      // the mailbox does not exist
	WrongCredentials                 // wrong user name or password
	Outdated                         // the server cannot use the mailbox on this connection any more
	Denied                           // the user lacks a right
)

// phrases are parts of refusals in lower case. The first phrase in this list that a refusal
// contains gives the reason. TestRefusalReasons of mailstore/upstream has the whole sentences, with
// their servers. Phrases for temporary errors must be listed before phrases for passwords: "LOGIN
// failed, try again later" does not refuse the password.
var phrases = []struct {
	words string
	means Reason
}{
	{"deleted under us", Outdated}, // Dovecot, after its index files were removed
	{"throttled", Throttled},
	{"command or bandwidth limits", Throttled},
	{"rate limit", Throttled},
	{"too many requests", Throttled},
	{"too many commands", Throttled},
	{"too many simultaneous", TooManyConnections},
	{"too many connections", TooManyConnections},
	{"too many open connections", TooManyConnections},
	{"maximum number of connections", TooManyConnections},
	{"unavailable", Temporary},
	{"temporar", Temporary},
	{"again later", Temporary},
	{"system error", Temporary},
	{"server error", Temporary},
	{"internal error", Temporary},
	{"generic failure", Temporary},
	{"i/o error", Temporary},
	{"is busy", Temporary},
	{"timed out", Temporary},
	{"timeout", Temporary},
	{"but not connected", Temporary},
	{"web browser", Temporary},
	{"web login required", Temporary},
	{"permission denied", Denied}, // Cyrus
	{"access denied", Denied},
	{"access is denied", Denied},
	{"not permitted", Denied},
	{"no permission", Denied},
	{"insufficient right", Denied},
	{"insufficient privilege", Denied},
	{" locked", Locked}, // not "blocked"
	{"in use", Locked},
	{"not exist", NonExistent},
	{"n't exist", NonExistent},
	{"nonexistent", NonExistent},
	{"unknown mailbox", NonExistent},
	{"no such mailbox", NonExistent},
	{"no such folder", NonExistent},
	{"mailbox not found", NonExistent},
	{"folder not found", NonExistent},
	{"invalid folder", NonExistent},
	{"credentials", WrongCredentials},
	{"password", WrongCredentials},
	{"authenticate fail", WrongCredentials},
	{"authentication fail", WrongCredentials},
	{"login fail", WrongCredentials},
	{"login incorrect", WrongCredentials},
	{"invalid login", WrongCredentials},
	{"invalid user", WrongCredentials},
	{"unknown user", WrongCredentials},
}

// isLogin reports whether e is the answer to a login command.
func isLogin(e *StatusError) bool { return e.Command == "LOGIN" || e.Command == "AUTHENTICATE" }

// ReasonOf returns the reason in the text of the NO or BAD in err's tree, or Unclear.
func ReasonOf(err error) Reason {
	e, ok := errors.AsType[*StatusError](err)
	if !ok {
		return Unclear
	}
	text := " " + strings.ToLower(e.Text)
	for _, w := range phrases {
		if ((w.means == NonExistent || w.means == Denied) && isLogin(e)) || (w.means == WrongCredentials && !isLogin(e)) {
			continue
		}
		if strings.Contains(text, w.words) {
			return w.means
		}
	}
	return Unclear
}

// ConnectionLimit reports whether a login was refused because the user has too many connections
// (RFC 5530 §3).
func ConnectionLimit(err error) bool {
	means := ReasonOf(err)
	return means == TooManyConnections || CodeOf(err) == imap.ResponseCodeLimit && means != Throttled
}

// LoginRefused reports whether the server has refused the user name, password or token itself. It
// returns false for temporary errors. If the refusal has no response code, the server's text must
// say that the credentials are wrong.
func LoginRefused(err error) bool {
	e, ok := errors.AsType[*StatusError](err)
	if !ok || !isLogin(e) || e.Type != imap.StatusResponseTypeNo {
		return false
	}
	switch e.Code {
	case imap.ResponseCodeAuthenticationFailed, imap.ResponseCodeAuthorizationFailed,
		imap.ResponseCodeExpired, imap.ResponseCodePrivacyRequired, imap.ResponseCodeNoPerm:
		return true
	case imap.ResponseCodeUnavailable, imap.ResponseCodeInUse, imap.ResponseCodeServerBug,
		imap.ResponseCodeContactAdmin, imap.ResponseCodeLimit:
		return false
	}
	return ReasonOf(e) == WrongCredentials
}

// IgnoreRefusal returns nil for a server's NO or BAD to an optional command, otherwise err.
func IgnoreRefusal(err error) error {
	if _, ok := errors.AsType[*StatusError](err); ok {
		return nil
	}
	return err
}

// backoffTime matches Exchange's "Suggested Backoff Time: 299961 milliseconds".
var backoffTime = regexp.MustCompile(`(?i)backoff time: ([0-9]{1,9}) milliseconds`)

// SuggestedBackoff returns how long the server wants to get no requests, or 0 if it gives no time.
func (e *StatusError) SuggestedBackoff() time.Duration {
	m := backoffTime.FindStringSubmatch(e.Text)
	if m == nil {
		return 0
	}
	n, _ := strconv.Atoi(m[1])
	return time.Duration(n) * time.Millisecond
}
