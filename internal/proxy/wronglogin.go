package proxy

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/passwordprobe"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/loginroute"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/proxy/refusal"
)

// A WrongLogin is a login with a made-up password or token.
type WrongLogin struct {
	User      string // as the server knows the user
	Identity  string // the user to act for; may be empty
	Mechanism string // of the token; empty for a password

	master *imapclient.Auth // if set, the master user's right credentials for User; see MasterProbe
}

// Probe returns nil if try accepts w. Servers lock accounts after failed logins, so w is tried only
// after a made-up user of its domain has passed the password check.
func (w WrongLogin) Probe(u *config.Upstream, try func(WrongLogin) error) error {
	name, _ := cutMaster(u, w.User) // a master user can be locked too
	_, domain, _ := strings.CutLast(name, "@")
	err := try(WrongLogin{User: passwordprobe.Name(domain), Mechanism: w.Mechanism})
	_, passwordAccepted := errors.AsType[sessionError](err)
	if err != nil && !passwordAccepted {
		return err
	}
	return try(w)
}

// Try makes one attempt at an IMAP server of u, and returns nil if the server accepts it.
func (w WrongLogin) Try(ctx context.Context, u *config.Upstream, dialer *imapclient.Dialer) error {
	ctx, cancel := context.WithTimeout(ctx, passwordProbeTimeout)
	defer cancel()
	client := passwordprobe.Client()
	c, err := dialer.DialFor(ctx, client)
	if err != nil {
		return err
	}
	defer c.Close()
	id := &imapclient.ID{Fields: [][2]string{{"name", "Starling"}}}
	if u.ForwardAddress || c.MayBeDovecot() {
		id.Fields = [][2]string{{"x-originating-ip", client.WithZone("").String()}}
	}
	if c.Caps().Has(imap.CapID) {
		err = c.Do(ctx, id)
		if c.Err() != nil { // a refusal of ID is harmless
			return cmp.Or(err, c.Err())
		}
	}
	// ID names Dovecot even if login_greeting does not.
	isDovecot := c.IsDovecot() || slices.Contains(id.Server, [2]string{"name", "Dovecot"})
	err = c.Login(ctx, w.credentials(c.Caps()))
	if err != nil {
		return markSessionError(err, isDovecot)
	}
	if isDovecot || c.IsCyrus() {
		return nil
	}
	return c.Prepare(ctx) // Exchange may accept a wrong password, and then refuse each command
}

// credentials does not use imapclient.Password, which may try two commands and so cause two refusals.
func (w WrongLogin) credentials(caps imap.CapSet) imapclient.Auth {
	secret := rand.Text()
	switch {
	case w.master != nil:
		return *w.master
	case w.Mechanism != "":
		return loginroute.Token(w.User, w.Mechanism, secret)
	case w.Identity != "" || caps.Has("AUTH=PLAIN"):
		return imapclient.SASLPlain(w.Identity, w.User, secret)
	}
	return imapclient.PasswordLogin(w.User, secret)
}

// A sessionError means that Dovecot has accepted the password, but started no session, as for a name
// that its userdb lacks. It has no Unwrap, because ManageSieve's error looks like a wrong password.
type sessionError struct{ error }

// dovecotInternalError identifies Dovecot whatever its greeting is.
const dovecotInternalError = "Internal error occurred. Refer to server log"

// markSessionError returns the result of a login, as a sessionError if it is one. sentToDovecot says
// that the credentials were sent, to a server that is known to be Dovecot.
func markSessionError(err error, sentToDovecot bool) error {
	switch {
	case err == nil:
		return nil
	case strings.Contains(err.Error(), dovecotInternalError):
		return sessionError{err}
	case sentToDovecot && (lacksSession(err) || isHangUp(err)):
		return sessionError{err}
	}
	return err
}

// ProbeResult classifies the result of a WrongLogin in any protocol.
func ProbeResult(err error) passwordprobe.Result {
	switch {
	case err == nil:
		return passwordprobe.Accepted
	case imapclient.LoginRefused(err):
		return passwordprobe.Refused
	case !errors.Is(err, auth.ErrCredentials):
		return passwordprobe.Inconclusive
	}
	// In POP3 and ManageSieve, a temporary failure without a response code is ErrCredentials too.
	answer := refusal.Response{Command: "LOGIN", Type: imap.StatusResponseTypeNo, Text: passthrough.Answer(err)}
	if refusal.Classify(answer).Temporary {
		return passwordprobe.Inconclusive
	}
	return passwordprobe.Refused
}
