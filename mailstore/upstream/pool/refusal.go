package pool

import (
	"errors"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A server may refuse credentials that it accepted earlier: the password was changed, the token has
// expired, or the user was disabled. Unless the refusal is known to be temporary, the pool revokes
// them. Their clients and connections end, and the server gets no further attempts that could lock
// the user out.

// Reasons to revoke credentials.
var (
	errRefused = &mailbox.Error{
		Kind: mailbox.NoPerm,
		Op:   "verify login",
		Text: "the password or token is no longer valid, log in again",
	}
	errUnconfirmed = &mailbox.Error{
		Kind: mailbox.Unavailable,
		Op:   "verify login",
		Text: "this login cannot be verified now, log in again",
	}
)

// A permanentRefusal marks a server's answer to a login for which refusesForGood is true.
type permanentRefusal struct{ error }

func (e *permanentRefusal) Unwrap() error { return e.error }

func isPermanent(err error) bool {
	_, ok := errors.AsType[*permanentRefusal](err)
	return ok
}

// refusesForGood reports whether the error of a login is a NO, BAD or BYE that is not known to be
// temporary.
func refusesForGood(err error) bool {
	answer := loginAnswer(err)
	switch {
	case answer == nil:
		return false
	case conn.LoginRefused(answer) && answer.Code != "" && answer.Code != imap.ResponseCodeAlert:
		return true
	case temporaryCode(answer.Code):
		return false
	case answer.Code == imap.ResponseCodeContactAdmin:
		return true
	case containsAny(answer.Text, " locked", " blocked", " disabled", " suspended"):
		return true // even if only "temporarily": further attempts can prolong a lockout
	case containsAny(answer.Text, " shutting down", " shutdown", " restart", " in use"):
		return false
	}
	switch conn.ReasonOf(answer) {
	case conn.Temporary, conn.Throttled, conn.TooManyConnections:
		return false
	}
	return true
}

// loginAnswer returns the NO or BAD in err. It returns a BYE as a NO, and otherwise nil.
func loginAnswer(err error) *conn.StatusError {
	if bye, ok := errors.AsType[*conn.ByeError](err); ok {
		return &conn.StatusError{Command: "LOGIN", Type: imap.StatusResponseTypeNo, Code: bye.Code, Text: bye.Text}
	}
	answer, _ := errors.AsType[*conn.StatusError](err)
	return answer
}

// temporaryCode reports whether a refusal with this code (RFC 5530 §3) is not about the
// credentials.
func temporaryCode(code imap.ResponseCode) bool {
	switch code {
	case imap.ResponseCodeUnavailable, imap.ResponseCodeInUse, imap.ResponseCodeLimit, imap.ResponseCodeServerBug:
		return true
	}
	return false
}

// containsAny reports whether text has one of the phrases, which are in lower case. A space at the
// beginning of a phrase also matches the beginning of the text.
func containsAny(text string, phrases ...string) bool {
	text = " " + strings.ToLower(text)
	return slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(text, phrase) })
}

// revoke ends the clients and connections of a refused credential. If it was the user's last one,
// the name may have a new owner, so the whole account ends.
func (cr *Credential) revoke(refusal error) {
	a := cr.account
	a.mu.Lock()
	if cr.err() != nil {
		a.mu.Unlock()
		return
	}
	login, clients := cr.login, len(cr.holders)
	cr.refusal = refusal
	cr.end(reasonFor(refusal))
	// The server has ended the connections of these addresses too. Their clients can log in themselves:
	// one more attempt for each could lock the user out.
	for _, sibling := range slices.Clone(a.credentials) {
		if sibling.login.Auth.Equal(login.Auth) && !sibling.checkLoggedIn() {
			sibling.end(siblingReason(login, refusal))
		}
	}
	next := a.latest()
	onlyActingLeft := next != nil && next.login.Acting
	if next == nil || (onlyActingLeft && !login.Acting) {
		a.refusal = refusal
		a.revokeAll(siblingReason(login, refusal))
	}
	a.mu.Unlock()

	s := a.server
	s.o.Log.Warn().Err(refusal).Str("user", a.name).Int("clients", clients).
		Msg("upstream refuses credentials that it accepted before: their clients must log in again")
	if s.o.Revoked != nil {
		s.start(func() { s.o.Revoked(s.open, a.name, newFingerprint(login.Auth)) })
	}
}

// end removes cr from its account, and tells its clients to end. Commands that have begun are
// completed. account.mu is held.
func (cr *Credential) end(why *mailbox.Error) {
	a := cr.account
	cr.login = Login{}
	cr.revoked = why
	a.removeCredential(cr)
	for _, h := range cr.holders {
		h.Revoked(why)
	}
	cr.requireLogin()
	for _, c := range a.connections {
		if c.credential == cr && c.watches() {
			c.Close()
			c.lease.preempt()
		}
	}
	a.wakeWaiters()
}

// Revoke tells all clients that hold the account's credentials to end, and closes all connections
// like Close.
func (a *Account) Revoke(why *mailbox.Error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.revokeAll(why)
}

// revokeAll is Revoke. mu is held.
func (a *Account) revokeAll(why *mailbox.Error) {
	const leasedToo = true
	a.closeLocked(leasedToo)
	for _, cr := range slices.Clone(a.credentials) {
		cr.end(why)
	}
}

// NeedsLogin reports whether the account has ended because its credentials were refused.
func (a *Account) NeedsLogin() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.refusal != nil
}
