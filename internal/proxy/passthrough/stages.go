package passthrough

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/mailbox"
)

// This file records how clients fare, for "imapd status".

// endOfData is the operation for the reply to a submitted message.
const endOfData = "end of DATA"

// recordedCommands are those that all clients of their protocol need.
var recordedCommands = strings.Fields(`MAIL RCPT DATA BDAT
	STAT LIST UIDL RETR TOP DELE
	LISTSCRIPTS GETSCRIPT PUTSCRIPT SETACTIVE`)

// maxRecordedLine limits the part of a command or an answer that is looked at, in bytes.
const maxRecordedLine = 300

func (c *client) attempt(at clientstage.Stage, user string) clientstage.Attempt {
	return clientstage.Attempt{Protocol: string(c.o.Service), Stage: at, Address: c.remote, User: user}
}

func (c *client) beginLogin(credentials auth.Credentials) clientstage.Pending {
	attempt := c.attempt(clientstage.Login, credentials.User)
	attempt.Password = credentials.Password
	return c.srv.frontend.Stages().Begin(attempt)
}

// LoginResult judges the error of a login with these credentials, which may be nil.
func LoginResult(err error, credentials auth.Credentials) clientstage.Result {
	result := clientstage.Result{Outcome: clientstage.Refused, Err: err}
	token, isToken := errors.AsType[*auth.TokenError](err)
	refusal, isRefusal := errors.AsType[refusedError](err)
	switch {
	case err == nil:
		return clientstage.Result{}
	case errors.Is(err, context.Canceled), errors.Is(err, admission.ErrLeft), isToken && token.Expired:
		return clientstage.Result{Outcome: clientstage.Aborted}
	case errors.Is(err, auth.ErrCredentials), isRefusal && refusal.blamesClient():
	case errors.Is(err, auth.ErrThrottled):
		result.Severe = true
	case mailbox.KindOf(err) == mailbox.Unavailable:
		result.Outcome = clientstage.Failed
	}
	if errors.Is(err, errDistrusted) {
		result.Remedy = DistrustRemedy(Submission)
	}
	return result.Without(credentials.Password, credentials.Token)
}

// blamesClient reports whether a server refuses a login neither for a fault of its own nor at a limit of
// connections, but for example because the mailbox is in use (RFC 2449 §8.1.2).
func (e refusedError) blamesClient() bool {
	isLimit := strings.Contains(strings.ToUpper(e.joined()), "CONNECTIONS")
	isOwn := IsServerFailure(e) && !e.IsPolicy() || IsBye(e)
	return !isLimit && !isOwn
}

// IsPolicy implements health.LoginRefusal. 454 4.7.0 is the reply for a fault of the server (RFC 4954 §6).
func (e refusedError) IsPolicy() bool {
	return strings.HasPrefix(e.joined(), "451 4.7.") || strings.HasPrefix(e.joined(), "451-4.7.")
}

// awaitReply waits for the reply to a command of submission. It returns false if the server has gone.
func (l *link) awaitReply(operation string, answers <-chan response) (response, bool) {
	if operation == endOfData || slices.Contains(recordedCommands, operation) {
		l.begin(operation)
	}
	r, ok := <-answers
	if ok {
		l.end(answerResult(r.lines))
	}
	return r, ok
}

// beginCommand looks at data from a client of POP3 or ManageSieve. A command begins when the client has sent all
// of it. Of pipelined commands it records the first.
func (l *link) beginCommand(data []byte) {
	for len(data) > 0 {
		if l.command.isEmpty() {
			l.repliesBefore = l.replies.Load()
		}
		var name string
		name, data = l.command.read(data, l.Service == ManageSieve)
		isAnswered := l.replies.Load() != l.repliesBefore // as a script that is too large
		if !isAnswered && l.pending.Load() == nil && slices.Contains(recordedCommands, name) {
			l.begin(name)
		}
	}
}

// endCommand looks at data from a server of POP3 or ManageSieve. Both begin a refusal with its status.
func (l *link) endCommand(data []byte) {
	l.replies.Add(1)
	if l.pending.Load() == nil {
		return
	}
	refusal := "-ERR"
	if l.Service == ManageSieve {
		refusal = "NO"
	}
	var result clientstage.Result
	if bytes.HasPrefix(data, []byte(refusal)) {
		result = answerResult([]string{firstLine(data)})
	}
	l.end(result)
}

var errUnanswered = errors.New("the server has closed the connection without an answer")

// notingEnd makes replies note that the server has closed the connection.
func (l *link) notingEnd(replies func() error) func() error {
	return func() error {
		err := replies()
		l.serverClosed = err == nil || err == io.EOF
		l.endLastCommand() // before the client learns of it, and leaves too
		return err
	}
}

// endLastCommand ends the record of a command whose session has ended without an answer.
func (l *link) endLastCommand() {
	if l.serverClosed {
		l.end(clientstage.Result{Outcome: clientstage.Failed, Err: errUnanswered})
		return
	}
	l.end(clientstage.Result{Outcome: clientstage.Aborted})
}

func (l *link) begin(operation string) {
	l.end(clientstage.Result{Outcome: clientstage.Aborted})
	attempt := l.client.attempt(clientstage.Command, l.User)
	attempt.Operation = operation
	pending := l.client.srv.frontend.Stages().Begin(attempt)
	l.pending.Store(&pending)
}

func (l *link) end(result clientstage.Result) {
	if pending := l.pending.Swap(nil); pending != nil {
		pending.End(result)
	}
}

func firstLine(data []byte) string {
	line, _, _ := bytes.Cut(data[:min(len(data), maxRecordedLine)], []byte("\n"))
	return string(bytes.TrimSpace(line))
}

// answerResult judges the answer to a command after the login.
func answerResult(lines []string) clientstage.Result {
	status, text, negative := parseRefusal(lines)
	if !negative {
		return clientstage.Result{}
	}
	result := clientstage.Result{Outcome: clientstage.Refused, Err: errors.New(status + " " + text)}
	result.Severe = status == "530" // the server wants TLS or a login from the node (RFC 3207 §4, RFC 4954 §6)
	if blamesServer(status, text) {
		result.Outcome = clientstage.Failed
	}
	return result
}

// blamesServer reports whether a server marks the refusal of a command as its own fault.
func blamesServer(status, text string) bool {
	if status[0] != '4' {
		return strings.HasPrefix(text, "[SYS/") || strings.HasPrefix(text, "(TRYLATER") // RFC 3206 §4, RFC 5804 §1.3
	}
	// These subjects are an address, a mailbox, the client's commands and a policy (RFC 3463 §3).
	for _, subject := range []string{"4.1.", "4.2.", "4.5.", "4.7."} {
		if strings.HasPrefix(text, subject) {
			return false
		}
	}
	if strings.HasSuffix(text, "timeout exceeded") { // Postfix has waited for the client
		return false
	}
	return status != "450" // it concerns one recipient (RFC 5321 §4.2.2)
}
