// Package lmtpreply says what the refusal of a delivery means. The status, the failover and callouts
// all use it, so that they agree.
package lmtpreply

import (
	"errors"
	"slices"
	"strings"

	"github.com/emersion/go-smtp"
)

// ErrDeferred marks mail that the node defers on purpose. That is no evidence about any server.
var ErrDeferred = errors.New("deferred by this node")

// ErrSlowServer marks a deferral that waiting may avoid. The node routes the recipient again before it answers.
var ErrSlowServer = errors.New("the user's server is slow")

// A Class is the thing that a refusal blames.
type Class uint8

// The classes.
const (
	// Server is an error of the server, or a failure without a reply.
	Server Class = iota
	// Recipient is an unknown or disabled user, or a user's filter. A server without its user database says
	// so to everybody.
	Recipient
	// Quota is a full mailbox, or a message that is too large for it.
	Quota
	// Limit is a limit of recipients, or of simultaneous deliveries to one user.
	Limit
	// Message is the content of the message, or a policy.
	Message
)

// KnowsUser reports whether a server that gives such a refusal has found the recipient.
func (c Class) KnowsUser() bool { return c == Quota || c == Limit }

// The subjects of enhanced status codes (RFC 3463 §3).
const (
	subjectAddress = 1
	subjectMailbox = 2
	subjectSystem  = 3
	subjectContent = 6
	subjectPolicy  = 7
)

// A cause is an enhanced status code without its first number.
type cause struct{ subject, detail int }

var (
	mailboxFull       = cause{subjectMailbox, 2}
	tooLargeForUser   = cause{subjectMailbox, 3}
	tooLargeForSystem = cause{subjectSystem, 4}
)

// exceededStorage is the reply of a server without enhanced codes to a full mailbox (RFC 5321 §4.2.2).
const exceededStorage = 552

// A Refusal is the reply of a server to which the node has passed mail on.
type Refusal struct {
	*smtp.SMTPError
	// Envelope has the commands MAIL and RCPT so far. The reply may repeat them, so their words say nothing
	// about the server.
	Envelope []string
}

// Unwrap returns the reply.
func (r *Refusal) Unwrap() error { return r.SMTPError }

// Classify returns the class of a delivery's error.
func Classify(err error) Class {
	reply, replied := errors.AsType[*smtp.SMTPError](err)
	if !replied {
		return Server
	}
	c := cause{reply.EnhancedCode[1], reply.EnhancedCode[2]}
	switch {
	case admits(err, reply, "not enough disk space", "no space left", "too many open files"): // whatever the code
		return Server
	case c != mailboxFull && admits(err, reply, "disk space"): // sites write their own text for a full mailbox
		return Server
	case c == mailboxFull, c == tooLargeForUser, c == tooLargeForSystem:
		return Quota
	case c.subject <= 0 && reply.Code == exceededStorage:
		return Quota
	case says(reply, "larger than the maximum size"): // Dovecot's quota_max_mail_size has the code 4.2.0
		return Quota
	case c.subject == subjectContent, c.subject == subjectPolicy:
		return Message
	case c.subject == subjectAddress:
		return Recipient
	case says(reply, "too many"):
		return Limit
	case c.subject == subjectMailbox && c.detail != 0, !reply.Temporary(): // 4.2.0 is Dovecot's internal error
		return Recipient
	}
	return Server
}

func says(reply *smtp.SMTPError, phrase string) bool {
	return strings.Contains(strings.ToLower(reply.Message), phrase)
}

// admits is says for phrases that blame the server. They do not count if the sender has chosen them. Other
// phrases count in any case, or a sender could turn a harmless refusal into an error of the server.
func admits(err error, reply *smtp.SMTPError, phrases ...string) bool {
	envelope := ""
	if refusal, passedOn := errors.AsType[*Refusal](err); passedOn {
		envelope = strings.ToLower(unquote.Replace(strings.Join(refusal.Envelope, "\n")))
	}
	return slices.ContainsFunc(phrases, func(phrase string) bool {
		return says(reply, phrase) && !strings.Contains(envelope, phrase)
	})
}

// unquote removes the quoting of addresses (RFC 5321 §4.1.2), as a server may before it repeats them.
var unquote = strings.NewReplacer(`\`, "", `"`, "")
