package admin

import (
	"context"
	"fmt"
	"net"
	"net/http"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
)

// loggedFields are the names in routes, and the values of the tag log, that LogCommands writes.
var loggedFields = []string{"user", "new_name", "address", "session", "name", "group", "fingerprint", "server", "delegate",
	"grantee", "removed", "added"}

// LogCommands returns a handler that calls h, the result of NewHandler, and logs each command that
// changes something or reads mail. docs/reference/logs.md describes the lines. The ConnContext of the
// http.Server must be CallerContext.
//
// The handlers of operations set the Pattern of the request to the subcommand, and path values to
// fields of the operation.
func LogCommands(h http.Handler, log zerolog.Logger) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller := callerOf(r.Context()) // before the answer, since the client's process may end after it
		answer := &statusWriter{ResponseWriter: w}
		h.ServeHTTP(answer, r)
		if r.Pattern == "" {
			return
		}
		e := caller.log(log.Info()).Str("command", r.Pattern)
		for _, field := range loggedFields {
			if value := r.PathValue(field); value != "" {
				e = e.Str(field, value)
			}
		}
		if answer.failed {
			e = e.Bool("failed", true)
		}
		e.Msg("administration")
	})
}

// A statusWriter records whether a request failed. It does not notice a failure after the first
// part of the answer.
type statusWriter struct {
	http.ResponseWriter
	failed bool
}

// WriteHeader implements http.ResponseWriter.
func (w *statusWriter) WriteHeader(status int) {
	w.failed = status >= http.StatusBadRequest
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap lets an http.ResponseController find the ResponseWriter.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// callerKey is the context key for the net.Conn of a request.
type callerKey struct{}

// CallerContext is the ConnContext of an http.Server on the control socket. With it, LogCommands
// can log the user who runs a command.
func CallerContext(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// A caller is the process at the other end of a connection to the control socket.
type caller struct {
	known bool
	uid   uint32 // of the process; a subcommand that root runs continues as the owner of the data directory
	// login is the uid of the user who logged in to the machine. It stays the same after sudo.
	// noLogin means that the user is unknown.
	login uint32
}

// noLogin is the login uid of processes that were not started from a login.
const noLogin = 1<<32 - 1

func callerOf(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(*net.UnixConn)
	if c == nil {
		return caller{}
	}
	return readCaller(c)
}

// asActor returns a context for deletions by a subcommand. Stores record its name with deleted
// mail, and the Unix user who has logged in to the machine.
func asActor(ctx context.Context, command string) context.Context {
	if mailstore.Actor(ctx) != "" {
		return ctx
	}
	who := "imapd " + command
	if p := callerOf(ctx); p.known {
		uid := p.uid
		if p.login != noLogin {
			uid = p.login
		}
		who += fmt.Sprintf(" (uid %d)", uid)
	}
	return mailstore.WithActor(ctx, who)
}

func (p caller) log(e *zerolog.Event) *zerolog.Event {
	if p.known {
		e = e.Uint32("uid", p.uid)
		if p.login != noLogin {
			e = e.Uint32("login_uid", p.login)
		}
	}
	return e
}
