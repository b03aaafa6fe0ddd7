package saslsocket

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/emersion/go-sasl"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// A login is one SASL exchange with a mail client, from AUTH to OK or FAIL.
type login struct {
	command  // AUTH
	exchange sasl.Server

	// Set by verify.
	shown   string // name that the client has sent
	authcid string // the name that logged in to act for another user (RFC 4616 §2), or empty
	result  auth.Login
	err     error

	// Guarded by the mutex of logins.
	asked     uint64 // number of the challenge that the client has not answered yet; 0: a response is being checked
	cancelled bool
}

// A refusal is the answer to a login without success.
type refusal struct {
	reason     string // for the mail client
	parameters string // of FAIL, both those of protocol version 1.1 and of later ones; clients ignore unknown ones
}

const (
	temporary    = "temp\tcode=temp_fail"
	notPermitted = "authz\tcode=authz_fail"
	disabled     = "user_disabled\tcode=user_disabled"
	expired      = "pass_expired\tcode=pass_expired"
)

// unavailable is the refusal of a login that could not be checked.
var unavailable = refusal{"temporary failure, try again later", temporary}

// verify lets the Authenticator check the credentials of an exchange.
func (c *conn) verify(l *login, shown auth.Credentials) error {
	l.shown = shown.User
	if shown.Identity != "" && shown.Identity != shown.User {
		l.authcid = shown.User
	}
	l.result, l.err = c.srv.o.Auth.Authenticate(c.ctx, l.remote, shown)
	if l.result.Agent != nil {
		l.authcid = l.result.Agent.Name
	}
	return l.err
}

// exchange returns the parts of a SASL exchange. TLS ends at the mail server, so there is no
// channel binding.
func (c *conn) exchange(l *login) auth.Exchange {
	return auth.Exchange{
		Login: func(shown auth.Credentials) error { return c.verify(l, shown) },
		Keys:  func(user string) (auth.Keys, error) { return c.srv.o.Auth.Keys(c.ctx, user) },
	}
}

// log logs a successful login.
func (c *conn) log(l *login) {
	line := c.srv.o.Log.Info().
		Stringer("remote", l.remote).
		Str("user", l.result.Name).
		Str("service", l.service[:min(len(l.service), 64)]).
		Str("mechanism", l.mechanism)
	if l.authcid != "" {
		line = line.Str("authcid", l.authcid)
	}
	if name := l.result.AppPasswordName(); name != "" {
		line = line.Str("app_password", name)
	}
	line.Msg("login verified")
}

// check passes a client's response to the exchange, and answers with its result.
func (c *conn) check(l *login, cmd command) {
	var challenge []byte
	var done bool
	err := auth.ErrSASL
	if !cmd.garbled {
		challenge, done, err = l.exchange.Next(cmd.response)
	}
	if err == nil && !done {
		if c.logins.ask(l) {
			c.answers <- fmt.Sprintf("CONT\t%d\t%s\n", l.id, base64.StdEncoding.EncodeToString(challenge))
		}
		return
	}
	cancelled, alone := c.logins.remove(l)
	if cancelled {
		return
	}
	answer := refusalFor(l.err)
	if answer == unavailable && c.ctx.Err() == nil {
		c.srv.complain("login not verified", l.err)
	}
	switch {
	case err == nil:
		c.log(l)
		c.answers <- fmt.Sprintf("OK\t%d\tuser=%s\n", l.id, escape.Replace(l.result.Name))
	case answer.parameters == temporary && alone:
		// Postfix and Exim ignore "temp". They would report a wrong password, and mail programs
		// would ask for a new one. But after the loss of this connection, Postfix and Exim report a
		// temporary failure.
		c.answers <- hangUp
	default:
		c.answers <- l.fail(answer)
	}
}

// refusalFor returns the refusal for an error of the Authenticator. If err is nil, the SASL
// exchange has failed without calling the Authenticator.
func refusalFor(err error) refusal {
	switch {
	case err == nil:
		return refusal{reason: "malformed response"}
	case errors.Is(err, auth.ErrCredentials):
		return refusal{reason: "wrong user name or password"}
	case errors.Is(err, auth.ErrDisabled):
		return refusal{"this account is disabled", disabled}
	case errors.Is(err, auth.ErrExpired):
		return refusal{"the password has expired", expired}
	case errors.Is(err, auth.ErrThrottled):
		return refusal{"too many failed logins, try again later", temporary}
	case mailbox.KindOf(err) == mailbox.NoPerm:
		return refusal{"acting for another user is not allowed", notPermitted}
	}
	return unavailable
}

// fail returns the line that ends a login without success.
func (l *login) fail(r refusal) string {
	fields := []string{"FAIL", fmt.Sprint(l.id)}
	if l.shown != "" {
		fields = append(fields, "user="+escape.Replace(l.shown))
	}
	fields = append(fields, "reason="+r.reason)
	if r.parameters != "" {
		fields = append(fields, r.parameters)
	}
	return strings.Join(fields, "\t") + "\n"
}
