package relay

import (
	"errors"
	"strings"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/internal/door"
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
	for message := initial; ; {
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
		if message, err = decode(answer); err != nil {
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
		return err // Serve has the last words
	}
	c.faults++
	if own, ok := errors.AsType[refusedError](err); ok {
		return c.say(own.lines...)
	}
	code, text := with.later, "The login is not possible now: try again later"
	switch own, hasText := errors.AsType[*auth.RefusedError](err); {
	case hasText:
		code, text = with.wrong, strings.Join(strings.Fields(own.Text), " ")
	case errors.Is(err, door.UserFull):
		text = "Too many connections for this user"
	case errors.Is(err, errMechanism):
		code, text = with.mechanism, "This mechanism is not supported"
	case errors.Is(err, auth.ErrSASL), errors.Is(err, errCancelled):
		code, text = with.syntax, "The login was cancelled or malformed"
	case errors.Is(err, auth.ErrExpired):
		code, text = with.wrong, "The password has expired"
	case errors.Is(err, auth.ErrDisabled):
		code, text = with.wrong, "The account is disabled"
	case errors.Is(err, auth.ErrCredentials), mailbox.KindOf(err) == mailbox.NoPerm:
		code, text = with.wrong, "Wrong user name or password"
	}
	if with.text != nil {
		text = with.text(text)
	}
	return c.say(code + " " + text)
}
