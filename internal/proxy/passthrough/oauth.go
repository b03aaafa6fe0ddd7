package passthrough

import (
	"errors"
	"slices"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// Microsoft's enhanced status codes for AUTH.
const (
	statusSwitchedOff = "5.7.139 " // SMTP is switched off for the mailbox or the tenant
	statusExpiresSoon = "5.5.127 " // after 501: the token is valid for some more minutes only
)

// SwitchedOff returns the words of a server that refuses all logins of the user by SMTP, or "".
func SwitchedOff(err error) string {
	words := Answer(err)
	if !strings.Contains(words, statusSwitchedOff) {
		return ""
	}
	return words
}

// JudgeTokenLogin takes the error of a login with a token of this node's own, after a client has shown
// the right password. refused means that a new token might help. Otherwise the client gets the
// server's words, and the result does not count as a wrong password.
func JudgeTokenLogin(err error) (refused bool, result error) {
	refusal, ok := errors.AsType[refusedError](err)
	if !ok {
		return false, err
	}
	words := strings.ToLower(refusal.joined())
	switch {
	case !refusal.wrong && !strings.Contains(words, statusExpiresSoon):
		return false, err
	case strings.Contains(words, statusSwitchedOff):
		refusal.wrong = false
		return false, refusal
	case strings.Contains(words, "but not connected"):
		return false, &mailbox.Error{Kind: mailbox.Unavailable, Op: "log in", Err: errors.New(refusal.Error())}
	}
	return true, errors.New(refusal.joined())
}

// needsOAuth follows the words with which a server that wants tokens has refused a password.
const needsOAuth = ` (the server accepts only OAuth, no passwords: ask the administrator for an app password, login = "oauth")`

// explainOAuth adds needsOAuth to a server's refusal of a login by POP3 or submission, if it applies.
// That depends only on the server and its own words, so it does not show which users exist.
func (s *server) explainOAuth(service Service, r response) response {
	var offered []string
	switch service {
	case POP3:
		offered, _ = fields(s.features, "SASL")
	case Submission:
		offered = smtpMechanisms(s.features)
	}
	hasTokens := has(offered, "XOAUTH2") || has(offered, "OAUTHBEARER")
	if !hasTokens || s.credentials().Password == "" || IsServerFailure(refusedError{r}) {
		return r
	}
	hasPasswords := has(offered, "PLAIN") || has(offered, "LOGIN")
	last := len(r.lines) - 1
	if hasPasswords && !strings.Contains(strings.ToLower(r.lines[last]), "basic auth") {
		return r
	}
	r.lines = slices.Clone(r.lines)
	r.lines[last] += needsOAuth
	return r
}
