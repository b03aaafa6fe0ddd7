package grant

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/mailbox"
)

// A State says whether a grant, or an application's credentials, give access to the mail.
type State string

// The states.
const (
	OK            State = "ok"
	Unused        State = "unused"         // the configuration no longer needs the grant
	Missing       State = "missing"        // there is no grant for the configured application
	Revoked       State = "revoked"        // the provider refuses the refresh token
	Expired       State = "expired"        // the provider refuses it because of its age
	ClientRefused State = "client-refused" // the provider refuses the application
	ServerRefused State = "server-refused" // the mail server refuses a new access token
	NoKey         State = "no-key"         // this node cannot decrypt the grant
	Unreachable   State = "unreachable"    // the provider gives no usable answer
)

// states are the states of grants that are in use.
var states = []State{OK, Missing, Revoked, Expired, ClientRefused, ServerRefused, NoKey, Unreachable}

// Temporary reports whether the state ends without an administrator.
func (s State) Temporary() bool { return s == Unreachable }

// NeedsSignIn reports whether only a new grant helps.
func (s State) NeedsSignIn() bool { return s == Missing || s == Revoked || s == Expired }

// A Failure is the reason why there is no access token. It contains no secret.
type Failure struct {
	State  State     `json:"state"`
	User   string    `json:"user,omitempty"`   // whose grant fails: for a shared mailbox, the delegate
	Detail string    `json:"detail,omitempty"` // the words of the provider or the server
	Hint   string    `json:"hint,omitempty"`   // a remedy that follows from these words
	Since  time.Time `json:"since,omitzero"`

	Count   int       `json:"count,omitempty"`   // consecutive failures
	RetryAt time.Time `json:"retry_at,omitzero"` // the provider is not asked earlier

	pause time.Duration // that the provider has asked for; follow puts it into RetryAt
}

func (f *Failure) Error() string {
	if f.Detail == "" {
		return f.State.describe()
	}
	return f.State.describe() + ": " + f.Detail
}

func (s State) describe() string {
	switch s {
	case Missing:
		return "there is no OAuth grant"
	case Revoked:
		return "the OAuth grant was revoked"
	case Expired:
		return "the OAuth grant has expired"
	case ClientRefused:
		return "the OAuth provider refuses the application"
	case ServerRefused:
		return "the mail server refuses the OAuth token"
	case NoKey:
		return "the OAuth grant cannot be decrypted"
	case Unreachable:
		return "the OAuth provider cannot be reached"
	}
	return string(s)
}

// Remedy tells an administrator what to do.
func (f *Failure) Remedy() string {
	switch f.State {
	case Missing, Revoked, Expired:
		signIn := fmt.Sprintf("Run \"imapd oauth login %s\".", display.ShellWord(cmp.Or(f.User, "USER")))
		if f.Hint == "" {
			return signIn
		}
		return f.Hint + " " + signIn
	case ClientRefused:
		return cmp.Or(f.Hint, "Compare [upstream.oauth] with the application's registration at the provider.")
	case ServerRefused:
		return cmp.Or(f.Hint, "Check that the mailbox exists, that it allows this protocol, "+
			"and that the account or application has the right to open it.")
	case NoKey:
		return "Give this node the file proxy.oauth_key_file with which the grant was stored. " +
			"Only if it is lost on all nodes, see docs/guides/oauth.md#the-key."
	}
	return cmp.Or(f.Hint, "Check this node's connection to the provider. The grants are kept, and work again by themselves.")
}

// forClient returns the error for a client with a right app password. It is of kind NoPerm if the
// client cannot go on until an administrator acts, and otherwise of kind Unavailable.
func (f *Failure) forClient() *mailbox.Error {
	e := &mailbox.Error{Kind: mailbox.NoPerm, Op: "get access token", Code: "ALERT", Err: details{f}}
	switch f.State {
	case Missing, Revoked, Expired:
		e.Text = fmt.Sprintf("%s: an administrator must sign in with \"imapd oauth login %s\"; your password stays the same",
			f.State.describe(), display.ShellWord(f.User))
	case ClientRefused:
		e.Text = f.State.describe() + `: an administrator must check its credentials, see "imapd oauth list"`
	case ServerRefused:
		e.Text = fmt.Sprintf("your password is right, but %s (%s): an administrator must check the rights on this mailbox",
			f.State.describe(), f.Detail)
		if time.Since(f.Since) < refusalGrace {
			e.Kind = mailbox.Unavailable
		}
	default: // with NoKey, another node may work
		e.Kind, e.Code = mailbox.Unavailable, ""
		e.Text = f.State.describe() + ", try again later"
	}
	return e
}

// ForAdministrator replaces a client's text in the error of a Source by the cause and its remedy. It
// returns other errors as they are.
func ForAdministrator(err error) error {
	f, ok := errors.AsType[*Failure](err)
	if !ok {
		return err
	}
	return &mailbox.Error{Kind: mailbox.KindOf(err), Op: "get access token", Text: f.Error() + ". " + f.Remedy()}
}

// refusalGrace is how long connected clients outlast a server's refusal of new tokens. Exchange
// refuses valid ones for short spells.
const refusalGrace = 10 * time.Minute

// details is a Failure after a text that has described its state already.
type details struct{ failure *Failure }

func (d details) Error() string { return cmp.Or(d.failure.Detail, string(d.failure.State)) }
func (d details) Unwrap() error { return d.failure }

// The pauses before the provider is asked again.
const (
	firstOutagePause = 500 * time.Millisecond
	maxOutagePause   = 5 * time.Second
	clientPause      = 10 * time.Second // the operator may be correcting the configuration
	// serverPause follows a new token that the server has refused like the old one. Microsoft allows
	// about 15 requests in five minutes, for all nodes together.
	serverPause = 5 * time.Minute
	// grantPause: a refused grant is kept, since it works again when a locked account is unlocked.
	grantPause = 5 * time.Minute
)

// follow dates a new failure, and schedules the next attempt. previous may be nil.
func (f *Failure) follow(previous *Failure, now time.Time) {
	f.Since, f.Count = now, 1
	if previous != nil && previous.State == f.State {
		f.Since, f.Count = previous.Since, previous.Count+1
	}
	switch f.State {
	case Unreachable:
		f.RetryAt = now.Add(max(f.pause, backoff.Delay(firstOutagePause, maxOutagePause, f.Count)))
	case ClientRefused:
		f.RetryAt = now.Add(clientPause)
	case ServerRefused:
		f.RetryAt = now // the pause is for all logins with this token: see Service.mayReplace
	default:
		f.RetryAt = now.Add(grantPause)
	}
}

// stateOf returns OK if f is nil.
func stateOf(f *Failure) State {
	if f == nil {
		return OK
	}
	return f.State
}
