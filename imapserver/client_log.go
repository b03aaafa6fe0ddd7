package imapserver

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/mailbox"
)

// logFailure logs a failure of the server or store. It logs each cause at most once in 10 seconds
// (package loglimit). command is empty if the failure has nothing to do with a command.
func (c *client) logFailure(level zerolog.Level, command string, err error, what string) {
	cause := what
	if e, ok := errors.AsType[*mailbox.Error](err); ok {
		cause += ": " + e.Op + ": " + e.Kind.String()
	}
	ok, since := c.srv.logLimiter.Due(cause)
	if !ok {
		return
	}
	line := c.log(c.srv.opts.Log.WithLevel(level)).Str("error", c.withoutSecrets(err.Error(), command))
	if c.loggedIn.Load() {
		line = line.Str("session", c.srv.loginID(c.number))
	}
	if command != "" {
		line = line.Str("command", c.loggableName(command))
	}
	if name := c.selectedName(); name != "" {
		line = line.Str("mailbox", name)
	}
	if since > 0 {
		line = line.Int("and_before", since)
	}
	line.Msg(what)
}

// logRefusal logs a command that was answered with NO or BAD. A failure of the server or the store
// also gets a line of a higher level.
func (c *client) logRefusal(command string, st *statusError, err error) {
	switch {
	case errors.Is(err, context.Canceled):
		return // the server is stopping
	case st.code == imap.ResponseCodeServerBug, st.code == imap.ResponseCodeCorruption:
		c.logFailure(zerolog.ErrorLevel, command, err, "command failed")
	case mailbox.KindOf(err) == mailbox.Unavailable, mailbox.KindOf(err) == mailbox.Unknown:
		c.logFailure(zerolog.WarnLevel, command, err, "command failed")
	}
	c.noteRefusal(command, st, err)
}

// docs/reference/logs.md describes the log lines of logins and logouts.

// logLogin logs a successful login.
func (c *client) logLogin(mechanism string, shown auth.Credentials) {
	e := c.log(c.srv.opts.Log.Info()).Str("session", c.srv.loginID(c.number)).
		Str("tls", cmp.Or(tlsName(c.tls), "none")).Str("mechanism", mechanism)
	authcid := c.agentName()
	if authcid == "" && shown.Identity != "" && shown.Identity != shown.User {
		authcid = shown.User
	}
	if authcid != "" {
		e = e.Str("authcid", authcid) // acts for user (RFC 4616 §2)
	}
	if name := c.appPasswordName(); name != "" {
		e = e.Str("app_password", name)
	}
	e.Msg("login")
}

// logLogout logs that a connection with a login has ended with err.
func (c *client) logLogout(err error) {
	if !c.loggedIn.Load() {
		return
	}
	reason, failure := c.whyEnded(err)
	c.srv.badCommands.remove(c)
	c.srv.opened.remove(c)
	if errors.Is(err, errNotReading) {
		r := c.newRefusal()
		r.Status = "disconnected"
		r.Text = "the client did not read within imap.write_timeout"
		c.srv.refusals.Keep(r)
	}
	seconds := int64(time.Since(time.Unix(0, c.since)) / time.Second)
	c.log(c.srv.opts.Log.Info()).Str("session", c.srv.loginID(c.number)).Uint32("commands", c.commands).
		Uint64("received", c.received).Uint64("sent", c.sent).Int64("seconds", seconds).
		Str("reason", reason).AnErr("error", failure).Msg("logout")
}

// whyEnded returns the reason that the log gives for the end of a connection. If the reason is a
// failure, it also returns the error.
func (c *client) whyEnded(err error) (reason string, failure error) {
	bye, isBye := errors.AsType[*byeError](err)
	why := c.leaving.Load()
	switch {
	case err == errLogout:
		return "logout", nil
	case isBye:
		return bye.text, nil
	case why != nil: // another goroutine has ended the connection
		return why.text, nil
	case err == errBackendClosed:
		return err.Error(), nil
	case err == errFault:
		return "internal fault", nil
	case errors.Is(err, errNotReading):
		return errNotReading.Error(), nil
	case gone(err):
		return "client disconnected", nil
	}
	return "failure", err
}

// log adds the connection's address and user to a log line.
func (c *client) log(e *zerolog.Event) *zerolog.Event {
	e = e.Stringer("remote", c.remote)
	if c.user.Name != "" {
		e = e.Str("user", c.user.Name)
	}
	return e
}

// tap returns the connection's Tap, or nil. Only the owner may call it.
func (c *client) tap() *tracing.Tap { return c.trace.Tap(c.srv.opts.Trace, (*tracedConn)(c)) }

// traceFailure shows the cause of a failure of which the client learns only the kind.
func (c *client) traceFailure(st *statusError, err error) {
	switch st.code {
	case imap.ResponseCodeUnavailable, imap.ResponseCodeServerBug, imap.ResponseCodeCorruption:
		c.tap().Failed(err)
	}
}

// traceEnd shows why the connection has ended.
func (c *client) traceEnd(err error) {
	tap := c.tap()
	if tap == nil {
		return
	}
	reason, failure := c.whyEnded(err)
	if failure != nil {
		reason = failure.Error()
	}
	tap.Closed(reason)
}
