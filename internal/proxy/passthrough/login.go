package passthrough

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strconv"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/mailbox"
)

// A login is one attempt of a client to log in. Options.Login may try several servers for it.
type login struct {
	client *client
	user   string // as the client has written it

	server       *server  // the open connection to the last server, or nil
	response     response // of this server
	serverFailed bool     // some server has failed, as opposed to refusing the credentials
}

// logIn verifies credentials, and logs in to the user's server. Its response is for the client. After a
// success c.server is set.
func (c *client) logIn(mechanism string, credentials auth.Credentials) (response, error) {
	c.tap().LoginAttempt(credentials.User, credentials.Identity)
	c.attempts++
	credentials.Attempt = c.attempts
	if local, ok := c.conn.LocalAddr().(*net.TCPAddr); ok {
		credentials.Port = uint16(local.Port)
	}
	c.srv.frontend.SetLoggingIn(c, true)
	pending := c.beginLogin(credentials)
	defer pending.Cancel() // in case of a panic
	l := &login{client: c, user: credentials.User}
	var t *Target
	err := c.srv.frontend.CheckCredentials(c.ctx, c, c.conn, c.r.Buffered(), func(ctx context.Context) (err error) {
		t, err = c.srv.o.Login(ctx, c.o.Service, c.remote, credentials, l.connect)
		return err
	})
	if err != nil {
		pending.End(LoginResult(err, credentials))
		l.fail(err)
		return response{}, err
	}
	admitted := c.srv.frontend.Login(c, t.Login.Account)
	if !admitted {
		pending.End(frontend.UserFullResult())
		l.fail(frontend.UserFull)
		c.noteLoginLimit(t.Login.Name, frontend.UserFull)
		t.done()
		return response{}, frontend.UserFull
	}
	pending.End(clientstage.Result{User: t.Login.Name})
	c.conn.SetWriteTimeout(c.srv.o.ReaderTimeout)
	l.succeed(t, mechanism)
	return l.response, nil
}

// connect logs in to a server, in place of an earlier one.
func (l *login) connect(ctx context.Context, t *Target) (err error) {
	c := l.client
	l.server.close()
	c.session.Store(c.newSession(t))
	l.server, l.response, err = c.logInTo(ctx, t)
	if err == nil || errors.Is(err, auth.ErrCredentials) || c.ctx.Err() != nil {
		return err
	}
	l.serverFailed = true
	address := cmp.Or(t.Address, "the built-in store")
	if due, more := c.srv.lines.Due(address); due {
		c.srv.o.Log.Warn().Err(err).Str("service", string(c.o.Service)).Str("server", address).
			Str("user", l.user).Int("not_logged", more).Msg("cannot log in to the user's server")
	}
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "log in to " + address, Err: err}
}

// fail returns the client to the state before the login.
func (l *login) fail(err error) {
	c := l.client
	l.server.close()
	c.session.Store(nil)
	c.srv.frontend.SetLoggingIn(c, false)
	count := c.srv.stats[c.o.Service]
	if l.serverFailed {
		count.failed.Add(1)
	} else {
		count.refused.Add(1)
	}
	if errors.Is(err, auth.ErrLastAttempt) {
		c.faults += maxFaults
	}
}

// succeed begins the session.
func (l *login) succeed(t *Target, mechanism string) {
	c := l.client
	c.srv.stats[c.o.Service].logins.Add(1)
	session := c.newSession(t)
	session.ID = c.srv.name + "-" + strconv.FormatUint(c.srv.logins.Add(1), 10)
	c.work.Touch(session.Since)
	c.session.Store(session)
	c.server = l.server
	c.server.Target = t
	c.loggedIn.Store(true)

	line := c.log().Str("tls", cmp.Or(session.TLS, "none")).Str("mechanism", mechanism)
	if t.Local == nil {
		line = line.Str("server", t.Address)
	}
	if session.Agent != "" {
		line = line.Str("authcid", session.Agent)
	}
	if name := t.Login.AppPasswordName(); name != "" {
		line = line.Str("app_password", name)
	}
	line.Msg("login")
}
