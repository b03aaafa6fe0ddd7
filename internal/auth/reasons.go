package auth

import (
	"cmp"
	"errors"

	"github.com/starling-mail/starling/mailbox"
)

// A reasonError is the error of a refused login, with the facts that only the log may show. A
// text for the client is in a RefusedError.
type reasonError struct {
	err    error
	reason string // one word of docs/reference/logs.md, if err is or wraps ErrCredentials
	user   string // the owner of a token, since the client need not send a name
}

func (e reasonError) Error() string { return e.err.Error() }

func (e reasonError) Unwrap() error { return e.err }

// wrongCredentials returns ErrCredentials with a reason for the log.
func wrongCredentials(reason string) error {
	return reasonError{err: ErrCredentials, reason: reason}
}

// withReason adds a reason for the log to an error that is or wraps ErrCredentials. It returns other
// errors unchanged.
func withReason(reason string, err error) error {
	if !errors.Is(err, ErrCredentials) {
		return err
	}
	return reasonError{err: err, reason: reason}
}

// isWrong reports whether the error of a login may be a sign of guessing.
func isWrong(err error) bool {
	if token, ok := errors.AsType[*TokenError](err); ok && token.Expired {
		return false
	}
	return errors.Is(err, ErrCredentials)
}

// reportRefusal counts a login whose check has returned the error err, and adds it to Refusals. It
// logs only refused credentials and users, and leaves other errors to the caller of Authenticate.
func (a *Authenticator) reportRefusal(r request, err error) {
	details, _ := errors.AsType[reasonError](err)
	name := cmp.Or(r.name, details.user)
	token, isToken := errors.AsType[*TokenError](err)
	notAllowed := func(reason, user, message string) {
		a.counters.disabled.Add(1)
		a.refused.add(r.Credentials, r.remote, reason, err)
		a.o.Log.Info().Str("remote", r.remote.String()).Str("user", user).Msg(message)
	}
	switch {
	case isWrong(err):
		a.counters.failed.Add(1)
		a.refused.add(r.Credentials, r.remote, details.reason, err)
		// The filter for fail2ban in the manual relies on the order of the fields: the address must
		// come before any text from the client.
		line := a.o.Log.Warn().Str("remote", r.remote.String()).Str("reason", details.reason).Str("user", shorten(r.User))
		if isToken && token.Found != "" {
			line = line.Str("found", token.Found)
		}
		line.Msg("authentication failed")
	case isToken: // only expired tokens are not wrong
		notAllowed("expired", shorten(r.User), "login with an expired token")
	case errors.Is(err, ErrExpired):
		notAllowed("expired", name, "login with an expired password")
	case errors.Is(err, ErrDisabled):
		notAllowed("disabled", name, "login of a disabled user")
	case a.lacksToken(r.name, err):
		notAllowed("oauth", name, "login of a user without a working OAuth grant")
	case mailbox.KindOf(err) == mailbox.NoPerm:
		a.counters.errors.Add(1) // not as disabled: the password may be unchecked
		a.refused.add(r.Credentials, r.remote, "not-authorized", err)
	default:
		a.counters.errors.Add(1)
		a.refused.add(r.Credentials, r.remote, ReasonUnavailable, err)
	}
}
