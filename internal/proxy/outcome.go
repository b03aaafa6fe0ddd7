package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"strings"
	"syscall"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/lmtp/lmtpreply"
	"github.com/starling-mail/starling/internal/network/shortage"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/proxy/refusal"
)

// This file decides what an error shows about a server. In doubt it shows nothing: clients can
// provoke many errors, and must not be able to take a server out of use.

// smtpClosing is the reply of a server that has no room for a connection (RFC 5321 §4.2.2).
const smtpClosing = 421

// connectionResult judges an attempt to connect to a service and to read its greeting. Only Timeout and
// Refused, and silence or a refusal while no session works, can end a server's sessions.
func connectionResult(err error) health.Result {
	outcome := health.Unusable // TLS, a wrong protocol, or a file that the node cannot read
	switch {
	case err == nil:
		outcome = health.OK
	case isLocal(err):
		outcome = health.Neutral
	case isAuthOutage(err):
		outcome = health.Failed
	case isForbidden(err):
		outcome = health.Unusable
	case isDialError(err) && isTimeout(err):
		outcome = health.Timeout
	case isDialError(err):
		outcome = health.Refused
	case isTimeout(err), isHangUp(err), isBusyGreeting(err):
		outcome = health.Busy
	case isTurnedAway(err):
		outcome = health.Unexplained
	}
	return health.Result{Outcome: outcome, Err: err}
}

// imapLoginResult judges a login by IMAP.
func imapLoginResult(err error) health.Result {
	outcome := health.Neutral
	switch {
	case err == nil:
		outcome = health.OK
	case isLocal(err), imapclient.LoginRefused(err):
		outcome = health.Neutral
	case isServerError(err) && lacksSession(err):
		outcome = health.Unexplained
	case isServerError(err), isAuthOutage(err):
		outcome = health.Failed
	case isTimeout(err), isHangUp(err):
		outcome = health.Busy
	case isBye(err) && byeScope(err) == refusal.Unknown:
		outcome = health.Unexplained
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
		outcome = health.Unexplained
	case passthrough.IsServerFailure(err):
		outcome = health.Failed
	case passthrough.IsBye(err):
		outcome = health.Unexplained
	case isTimeout(err), isHangUp(err):
		outcome = health.Busy
	}
	return health.Result{Outcome: outcome, Err: err}
}

// recipientResult judges the failure of a delivery before DATA. Spam causes refusals all the time, so
// a callout with other recipients decides whether a reply is the server's fault.
func recipientResult(err error) health.Result {
	result := deliveryResult(err)
	_, result.AtRcpt = errors.AsType[*smtp.SMTPError](err)
	return result
}

// deferredResult is recipientResult for a server that refuses all recipients.
func deferredResult(err error) health.Result {
	result := recipientResult(err)
	if !isLocal(err) && !lmtpreply.Classify(err).KnowsUser() {
		result.Outcome = health.Failed
	}
	return result
}

// deliveryResult judges the delivery of a message to one recipient.
func deliveryResult(err error) health.Result {
	outcome := health.Neutral
	switch class := lmtpreply.Classify(err); {
	case err == nil:
		outcome = health.OK
	case isLocal(err):
	case class == lmtpreply.Server:
		outcome = health.Failed
	case class == lmtpreply.Recipient:
		outcome = health.Declined
	}
	return health.Result{Outcome: outcome, Err: QuoteReply(err)}
}

// breaksDownload reports whether the server has failed to send a message. Dovecot ends the connection if it
// cannot read one.
func breaksDownload(err error) bool {
	if isBye(err) {
		return !strings.Contains(strings.ToLower(err.Error()), "shutting down")
	}
	return !isLocal(err) && (isHangUp(err) || isServerError(err))
}

// QuoteReply returns err. If that is the reply of an LMTP server, the text has its enhanced status code too.
func QuoteReply(err error) error {
	if reply, ok := errors.AsType[*smtp.SMTPError](err); ok {
		return quotedReply{reply}
	}
	return err
}

type quotedReply struct{ *smtp.SMTPError }

func (r quotedReply) Unwrap() error { return r.SMTPError }

func (r quotedReply) Error() string {
	code := r.EnhancedCode
	if code[0] <= 0 {
		return fmt.Sprintf("server says %d %q", r.Code, r.Message)
	}
	return fmt.Sprintf("server says %d %d.%d.%d %q", r.Code, code[0], code[1], code[2], r.Message)
}

// isServerError reports whether an IMAP server blames itself for a refusal (RFC 5530 §3). Dovecot
// also sends UNAVAILABLE if one user has too many connections.
func isServerError(err error) bool {
	_, refused := errors.AsType[*imapclient.StatusError](err)
	if !refused {
		return false
	}
	switch imapclient.ReasonOf(err) {
	case refusal.TooManyConnections, refusal.Throttled, refusal.Locked, refusal.Outdated:
		return false
	}
	switch imapclient.CodeOf(err) {
	case imap.ResponseCodeUnavailable, imap.ResponseCodeServerBug:
		return true
	case "":
		return imapclient.ReasonOf(err) == refusal.Temporary
	}
	return false
}

// lacksSession recognises Dovecot's refusal when it has accepted the password, but cannot start a
// session. The words are the same for a faulty configuration and at its process_limit.
func lacksSession(err error) bool { return strings.Contains(err.Error(), "Internal error occurred") }

// isAuthOutage recognises Dovecot's words when its authentication process does not work.
func isAuthOutage(err error) bool {
	if errors.Is(err, imapclient.ErrAuthNotReady) {
		return true
	}
	bye, ok := errors.AsType[*imapclient.ByeError](err)
	return ok && strings.Contains(strings.ToLower(bye.Text), "auth process")
}

// isLocal reports whether this node has ended an attempt, or lacks the resources for it.
func isLocal(err error) bool {
	for _, local := range []error{context.Canceled, net.ErrClosed, imapclient.ErrClosed} {
		if errors.Is(err, local) {
			return true
		}
	}
	return shortage.Is(err) || errors.Is(err, syscall.ENOBUFS) || errors.Is(err, syscall.ENOMEM)
}

// isForbidden reports whether this machine's firewall or sandbox has prevented a new connection.
func isForbidden(err error) bool {
	return isDialError(err) && (errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EACCES))
}

// isNetworkFailure reports whether the server has not answered at all.
func isNetworkFailure(err error) bool { return isDialError(err) || isTimeout(err) || isHangUp(err) }

func isDialError(err error) bool {
	e, ok := errors.AsType[*net.OpError](err)
	_, ofLookup := errors.AsType[*net.DNSError](err)
	return ok && e.Op == "dial" || ofLookup
}

func isTimeout(err error) bool {
	e, ok := errors.AsType[net.Error](err)
	return ok && e.Timeout()
}

// isHangUp reports whether the server has closed the connection without a word.
func isHangUp(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

func isBye(err error) bool {
	_, bye := errors.AsType[*imapclient.ByeError](err)
	return bye
}

// byeScope returns the thing that a BYE before the end of a login blames.
func byeScope(err error) refusal.Scope {
	bye, ok := errors.AsType[*imapclient.ByeError](err)
	if !ok {
		return refusal.Unknown
	}
	return refusal.Classify(refusal.Response{Command: "LOGIN", Type: imap.StatusResponseTypeBye, Code: bye.Code, Text: bye.Text}).Scope
}

// isBusyGreeting reports whether a server has said that it has no room for a new connection.
func isBusyGreeting(err error) bool {
	reply, replied := errors.AsType[*textproto.Error](err)
	return replied && reply.Code == smtpClosing || imapclient.ConnectionLimit(err) || byeScope(err) == refusal.Connections
}

// isTurnedAway reports whether a server has refused a new connection by a response.
func isTurnedAway(err error) bool {
	_, refused := errors.AsType[*imapclient.StatusError](err)
	return refused || isBye(err) || errors.Is(err, passthrough.ErrTurnedAway)
}
