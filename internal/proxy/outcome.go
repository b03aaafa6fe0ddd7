package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/textproto"
	"strings"
	"syscall"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// This file decides what an error shows about a server. In doubt it shows nothing: clients can
// provoke many errors, and must not be able to take a server out of use.

// Replies of SMTP and LMTP servers (RFC 5321 §4.2.2).
const (
	smtpClosing    = 421 // there is no room for the connection
	smtpLocalError = 451
)

// connectionResult judges an attempt to connect to a service and to read its greeting.
func connectionResult(err error) health.Result {
	outcome := health.Refused
	switch {
	case err == nil:
		outcome = health.OK
	case isLocal(err):
		outcome = health.Neutral
	case isAuthOutage(err):
		outcome = health.Failed
	case isDialError(err) && isTimeout(err):
		outcome = health.Timeout
	case isDialError(err):
		outcome = health.Refused
	case isTimeout(err), isHangUp(err), isBusyGreeting(err):
		outcome = health.Busy
	}
	return health.Result{Outcome: outcome, Err: err}
}

// imapLoginResult judges a login by IMAP.
func imapLoginResult(err error) health.Result {
	outcome := health.Neutral
	switch {
	case err == nil:
		outcome = health.OK
	case isLocal(err), conn.LoginRefused(err):
		outcome = health.Neutral
	case isServerError(err) && lacksSession(err):
		outcome = health.Busy
	case isServerError(err), isAuthOutage(err):
		outcome = health.Failed
	case isTimeout(err), isHangUp(err):
		outcome = health.Busy
	}
	return health.Result{Outcome: outcome, Err: err}
}

// commandResult judges an IMAP command. A closed connection shows nothing: administrators kick users.
func commandResult(err error) health.Result {
	outcome := health.Neutral
	switch {
	case err == nil:
		outcome = health.OK
	case isLocal(err):
		outcome = health.Neutral
	case isServerError(err), isTimeout(err) && !errors.Is(err, context.DeadlineExceeded):
		outcome = health.Failed
	}
	return health.Result{Outcome: outcome, Err: err}
}

// passthroughLoginResult judges a login by POP3, ManageSieve or submission.
func passthroughLoginResult(err error) health.Result {
	outcome := health.Neutral
	switch {
	case err == nil:
		outcome = health.OK
	case isLocal(err):
		outcome = health.Neutral
	case passthrough.IsServerFailure(err) && lacksSession(err):
		outcome = health.Busy
	case passthrough.IsServerFailure(err):
		outcome = health.Failed
	case isTimeout(err), isHangUp(err):
		outcome = health.Busy
	}
	return health.Result{Outcome: outcome, Err: err}
}

// deliveryResult judges a delivery for one recipient.
func deliveryResult(err error) health.Result {
	outcome := health.Failed
	refusal, refused := errors.AsType[*smtp.SMTPError](err)
	switch {
	case err == nil:
		outcome = health.OK
	case isLocal(err), refused && !isLMTPServerError(refusal):
		outcome = health.Neutral
	}
	return health.Result{Outcome: outcome, Err: err}
}

// isLMTPServerError reports whether a refusal blames the server, and not the mail, the recipient's
// quota or a policy (RFC 3463 §3).
func isLMTPServerError(refusal *smtp.SMTPError) bool {
	const subjectPolicy = 7
	mailboxFull := smtp.EnhancedCode{4, 2, 2}
	storageFull := smtp.EnhancedCode{4, 3, 1}
	switch {
	case refusal.EnhancedCode == storageFull:
		return true
	case refusal.EnhancedCode == mailboxFull, refusal.EnhancedCode[1] == subjectPolicy:
		return false
	case strings.Contains(strings.ToLower(refusal.Message), "too many"): // Dovecot's limit per user
		return false
	}
	return refusal.Code == smtpLocalError
}

// isServerError reports whether an IMAP server blames itself for a refusal (RFC 5530 §3). Dovecot
// also sends UNAVAILABLE if one user has too many connections.
func isServerError(err error) bool {
	_, refused := errors.AsType[*conn.StatusError](err)
	if !refused {
		return false
	}
	switch conn.ReasonOf(err) {
	case conn.TooManyConnections, conn.Throttled, conn.Locked, conn.Outdated:
		return false
	}
	switch conn.CodeOf(err) {
	case imap.ResponseCodeUnavailable, imap.ResponseCodeServerBug:
		return true
	case "":
		return conn.ReasonOf(err) == conn.Temporary
	}
	return false
}

// lacksSession recognises Dovecot's refusal when it has accepted the password, but cannot start a
// session. It does so at its process_limit, unless it closes the connection without a word.
func lacksSession(err error) bool { return strings.Contains(err.Error(), "Internal error occurred") }

// isAuthOutage recognises Dovecot's words when its authentication process does not work.
func isAuthOutage(err error) bool {
	if errors.Is(err, conn.ErrAuthNotReady) {
		return true
	}
	bye, ok := errors.AsType[*conn.ByeError](err)
	return ok && strings.Contains(strings.ToLower(bye.Text), "auth process")
}

// isLocal reports whether this node has ended an attempt, or lacks the resources for it.
func isLocal(err error) bool {
	for _, local := range []error{context.Canceled, net.ErrClosed, conn.ErrClosed, syscall.EMFILE, syscall.ENFILE} {
		if errors.Is(err, local) {
			return true
		}
	}
	return false
}

// isNetworkFailure reports whether the server has not answered at all.
func isNetworkFailure(err error) bool { return isDialError(err) || isTimeout(err) || isHangUp(err) }

func isDialError(err error) bool {
	e, ok := errors.AsType[*net.OpError](err)
	return ok && e.Op == "dial"
}

func isTimeout(err error) bool {
	e, ok := errors.AsType[net.Error](err)
	return ok && e.Timeout()
}

// isHangUp reports whether the server has closed the connection.
func isHangUp(err error) bool {
	_, bye := errors.AsType[*conn.ByeError](err)
	return bye || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// isBusyGreeting reports whether a server has turned a new connection away by a response.
func isBusyGreeting(err error) bool {
	_, refused := errors.AsType[*conn.StatusError](err)
	reply, replied := errors.AsType[*textproto.Error](err)
	return refused || replied && reply.Code == smtpClosing || errors.Is(err, passthrough.ErrTurnedAway)
}
