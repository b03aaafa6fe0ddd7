package passthrough

import (
	"errors"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/mailbox"
)

var (
	errMechanism = errors.New("unknown mechanism")
	errCancelled = errors.New("the client has cancelled the login")
)

// authenticate runs a SASL exchange with a client. initial is the client's first message, or nil. ask
// sends a challenge and returns the client's response, both in base64.
func (c *client) authenticate(mechanism string, initial []byte, ask func(challenge string) (string, error)) (r response, err error) {
	var failed error // the exchange may replace the error of a login
	if !has(c.srv.o.Mechanisms(), mechanism) {
		return r, errMechanism
	}
	s, ok := auth.NewSASLServer(mechanism, func(credentials auth.Credentials) error {
		r, failed = c.logIn(strings.ToUpper(mechanism), credentials)
		return failed
	})
	if !ok {
		return r, errMechanism
	}
	message := initial
	for {
		challenge, done, err := s.Next(message)
		switch {
		case failed != nil && (err != nil || done):
			return r, failed
		case err != nil || done:
			return r, err
		}
		answer, err := ask(encode(challenge))
		if err != nil {
			return r, err
		}
		if answer == "*" {
			return r, errCancelled
		}
		message, err = decode(answer)
		if err != nil {
			return r, auth.ErrSASL
		}
	}
}

// refusals are the beginnings of the responses by which a protocol refuses a login.
type refusals struct {
	wrong, later, mechanism, syntax string
	text                            func(string) string // formats the rest; nil: as it is
}

// answerLogin tells the client the result of its login: the response r of its server, or the error.
func (c *client) answerLogin(r response, err error, with refusals) error {
	if err == nil {
		return c.say(r.lines...)
	}
	if c.ctx.Err() != nil || errors.Is(err, tooLong) {
		return err // Serve has the goodbye
	}
	c.faults++
	if own, ok := errors.AsType[refusedError](err); ok {
		return c.say(own.lines...)
	}
	code, text := with.describe(err)
	if with.text != nil {
		text = with.text(text)
	}
	return c.say(code + " " + text)
}

// describe returns the beginning and the text of the response to a failed login.
func (r refusals) describe(err error) (code, text string) {
	own, hasText := errors.AsType[*auth.RefusedError](err)
	cause, _ := errors.AsType[*mailbox.Error](err)
	switch {
	case hasText:
		return r.wrong, oneLine(own.Text)
	case cause != nil && cause.Kind == mailbox.NoPerm && cause.Code == "ALERT":
		return r.wrong, oneLine(cause.Text)
	case cause != nil && cause.Kind == mailbox.Unavailable && cause.Text != "":
		return r.later, oneLine(cause.Text)
	case errors.Is(err, frontend.UserFull):
		return r.later, "Too many connections for this user"
	case errors.Is(err, errMechanism):
		return r.mechanism, "This mechanism is not supported"
	case errors.Is(err, auth.ErrSASL), errors.Is(err, errCancelled):
		return r.syntax, "The login was cancelled or malformed"
	case errors.Is(err, auth.ErrExpired):
		return r.wrong, "The password has expired"
	case errors.Is(err, auth.ErrDisabled):
		return r.wrong, "The account is disabled"
	case errors.Is(err, auth.ErrCredentials), mailbox.KindOf(err) == mailbox.NoPerm:
		return r.wrong, "Wrong user name or password"
	}
	return r.later, "The login is not possible now: try again later"
}

// oneLine replaces line breaks, which would end a response early.
func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
