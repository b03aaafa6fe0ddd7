package upstream

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
)

// Fault returns a connection's error in the operation op as a *mailbox.Error with a kind. If the
// command writes data and the connection ends before the answer, the kind is Unknown.
func Fault(op string, err error, writes bool) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*mailbox.Error](err); ok {
		return err
	}
	e, isStatus := errors.AsType[*imapclient.StatusError](err)
	switch {
	case imapclient.LoginRefused(err): // the password was changed, or a token has expired
	case isStatus:
		return refused(op, statusKind(e), e, err)
	case writes:
		const text = "the server's answer was lost: the command may or may not have completed"
		return &mailbox.Error{Kind: mailbox.Unknown, Op: op, Text: text, Err: err}
	}
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Err: err}
}

// clientFault works like Fault, for a command whose arguments come from the client. After BAD, the
// client gets the server's text.
func clientFault(op string, err error) error {
	if e, ok := errors.AsType[*imapclient.StatusError](err); ok && e.Type == imap.StatusResponseTypeBad {
		return &imapwire.SyntaxError{Msg: oneLine(e.Text)}
	}
	return Fault(op, err, false)
}

// refused returns the error for a refusal by the server. Users get the server's own text, as they
// would without Starling. After BAD, they do not: they have not written the command.
func refused(op string, kind mailbox.Kind, e *imapclient.StatusError, err error) error {
	out := &mailbox.Error{Kind: kind, Op: op, Err: err}
	if e.Type == imap.StatusResponseTypeBad {
		out.Err = mailstore.BadAnswer{Err: err}
	}
	if e.Type == imap.StatusResponseTypeNo {
		out.Text = oneLine(e.Text)
		if ownCodes[e.Code] {
			out.Code = string(e.Code)
		} else if kind == mailbox.Unavailable && !imapclient.Transient(e) {
			out.Code = mailbox.NoCode // UNAVAILABLE would ask the client to try again
		}
	}
	return out
}

// ownCodes are response codes that tell clients more than the code for the error's kind.
var ownCodes = map[imap.ResponseCode]bool{
	"HASCHILDREN":                    true,
	"USEATTR":                        true,
	"NOTSAVED":                       true,
	imap.ResponseCodeContactAdmin:    true,
	imap.ResponseCodeAlert:           true,
	imap.ResponseCodeCannot:          true,
	imap.ResponseCodePrivacyRequired: true,
	imap.ResponseCodeExpired:         true,
	imap.ResponseCodeTryCreate:       true,
	imap.ResponseCodeParse:           true,
}

// loginAnswer returns the server's answer to a refused login as its client should get it. It returns
// nil if Starling's own answer says as much: the words for a wrong password must not show which
// users exist, and those for a failure must not show details of the site before a login.
func loginAnswer(err error) *imapclient.StatusError {
	e, ok := errors.AsType[*imapclient.StatusError](err)
	if bye, ended := errors.AsType[*imapclient.ByeError](err); ended && bye.Code == imap.ResponseCodeAlert {
		e, ok = &imapclient.StatusError{Type: imap.StatusResponseTypeNo, Code: bye.Code, Text: bye.Text}, true
	}
	if !ok || e.Type != imap.StatusResponseTypeNo {
		return nil
	}
	answer := &imapclient.StatusError{Command: e.Command, Type: e.Type, Text: oneLine(e.Text)}
	switch {
	case e.Alert != "" && e.Code != imap.ResponseCodeAlert:
		answer.Code, answer.Text = imap.ResponseCodeAlert, oneLine(e.Alert)
	case e.Code != imap.ResponseCodeAlert && (onlyWrongPassword.MatchString(e.Text) || serverFailure(e)):
		return nil
	case e.Code != imap.ResponseCodeAlert && imapclient.Transient(e): // the error's kind gives the code
	case ownCodes[e.Code],
		e.Code == imap.ResponseCodeAuthenticationFailed,
		e.Code == imap.ResponseCodeAuthorizationFailed,
		e.Code == imap.ResponseCodeNoPerm:
		answer.Code = e.Code
	}
	return answer
}

// serverFailure reports whether a refusal is temporary, and due to the server instead of a limit or a
// lock of the user.
func serverFailure(e *imapclient.StatusError) bool {
	kind := statusKind(e)
	return imapclient.Transient(e) && kind != mailbox.Limit && kind != mailbox.InUse && !imapclient.ConnectionLimit(e)
}

// onlyWrongPassword matches texts that say no more than "wrong user name or password".
var onlyWrongPassword = regexp.MustCompile(`(?i)^(\W|or|and|is|no` +
	`|authenticat(e|ion)|log ?in|credentials|user|name|password` +
	`|fail(ed|ure)?|error|invalid|incorrect|wrong|bad|unknown)*$`)

// withAnswer adds the server's answer to the error for a refused login, if the client should get it.
// meaning is ErrCredentials, ErrDisabled, ErrExpired or a *mailbox.Error, and cause is the pool's
// error.
func withAnswer(meaning, cause error) error {
	answer := loginAnswer(cause)
	if answer == nil {
		return meaning
	}
	if kind := mailbox.KindOf(meaning); kind != mailbox.Other {
		code := string(answer.Code)
		if code == "" && !imapclient.Transient(cause) {
			code = mailbox.NoCode
		}
		return &mailbox.Error{Kind: kind, Op: "login", Code: code, Text: answer.Text, Err: cause}
	}
	return fmt.Errorf("%w: %w", meaning, answer)
}

// A concealedAnswer is the error for a refused login whose answer is for administrators only.
type concealedAnswer struct {
	error
	text string
}

func (e concealedAnswer) Unwrap() error { return e.error }

// ServerText returns the server's answer, for package auth.
func (e concealedAnswer) ServerText() string { return e.text }

// loginRefusal returns the error for a login that has failed because of cause.
func loginRefusal(cause error) error {
	meaning := meaningOfRefusal(cause)
	e, answered := errors.AsType[*imapclient.StatusError](cause)
	_, hasAnswer := errors.AsType[*imapclient.StatusError](meaning)
	if !answered || hasAnswer {
		return meaning
	}
	text := oneLine(e.Text)
	if e.Code != "" {
		text = "[" + string(e.Code) + "] " + text
	}
	return concealedAnswer{meaning, string(e.Type) + " " + text}
}

// oneLine returns a server's text without control characters and invalid UTF-8.
func oneLine(text string) string {
	return strings.TrimSpace(strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.In(r, unicode.Zl, unicode.Zp) || r == utf8.RuneError {
			return -1
		}
		return r
	}, text))
}

// unavailable gives err the kind Unavailable, without words or a code for the client.
func unavailable(err error) error {
	e, isOwn := err.(*mailbox.Error)
	if isOwn && e.Kind == mailbox.Unavailable && e.Text == "" && e.Code == "" {
		return err
	}
	if err == context.DeadlineExceeded {
		err = fmt.Errorf("no answer in time: %w", err)
	}
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "use backend", Err: err}
}

// statusKind returns the error kind of a NO or BAD (RFC 5530 §3).
func statusKind(e *imapclient.StatusError) mailbox.Kind { return imapclient.VerdictOf(e).Kind }

// boxFault works like Fault, for a command about the mailbox with this name. INBOX always exists
// (RFC 9051 §5.1), but Exchange says "INBOX doesn't exist" while it cannot open INBOX. So without a
// response code such a refusal of INBOX has the kind Unavailable.
func boxFault(op, name string, err error) error {
	err = Fault(op, err, false)
	if mailbox.KindOf(err) == mailbox.NonExistent && isInbox(name) && imapclient.CodeOf(err) == "" {
		return withKind(err, mailbox.Unavailable)
	}
	return err
}

// withKind returns a *mailbox.Error with another kind.
func withKind(err error, kind mailbox.Kind) error {
	e, _ := errors.AsType[*mailbox.Error](err)
	return &mailbox.Error{Kind: kind, Op: e.Op, Text: e.Text, Err: e.Err}
}

func isInbox(name string) bool { return strings.EqualFold(name, mailbox.Inbox) }

// unexplained reports whether the server has refused a command, and neither the response code nor
// the text gives a reason.
func unexplained(err error) bool {
	e, ok := errors.AsType[*imapclient.StatusError](err)
	return ok && (e.Code == "" || e.Code == imap.ResponseCodeAlert) && imapclient.ReasonOf(e) == refusal.Unclear
}

// partial reports whether the server may have refused a FETCH only because of some of its messages.
func partial(err error) bool {
	e, ok := errors.AsType[*imapclient.StatusError](err)
	return ok && e.Type == imap.StatusResponseTypeNo && !imapclient.Transient(e) && e.Code != imap.ResponseCodeUnknownCTE &&
		imapclient.ReasonOf(e) != refusal.Outdated && statusKind(e) != mailbox.NoPerm
}
