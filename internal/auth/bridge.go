package auth

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// A bridged user has mail on a backend that Starling opens with its own OAuth tokens. The backend
// cannot check the client, so only an app password of the user with exactly this name is accepted.

// The refusals of a bridged user's password. They depend only on its form, so they do not show which
// users exist.
const (
	wrongAppPassword = "wrong user name or app password: this server uses OAuth, " +
		"and accepts only the app passwords that its administrator has issued"
	noAppPassword = "this server uses OAuth, and does not accept the account's own password: " +
		"ask its administrator for an app password"
)

// bridgedMark begins the hashes of bridged users' app passwords. So these never open the user's empty
// account in the store, in any version, and those of a local user never open mail on a backend.
const bridgedMark = "oauth:"

// NewBridgedPassword returns a new app password for a bridged user, and its hash for
// Service.AddAppPassword.
func NewBridgedPassword() (password, hash string) {
	password, hash = AppPasswordFrom(rand.Text())
	return password, bridgedMark + hash
}

// OnlyBridged reports whether a user of the store has passwords, and all are for a backend.
func OnlyBridged(u mailbox.User) bool {
	isLocal := func(p mailbox.AppPassword) bool { return !strings.HasPrefix(p.Hash, bridgedMark) }
	return !u.HasPassword() && len(u.AppPasswords) > 0 && !slices.ContainsFunc(u.AppPasswords, isLocal)
}

// errNoBridge refuses the right app password of a user who is no longer bridged. It is temporary,
// because a slip in the configuration is the likely cause.
var errNoBridge = &mailbox.Error{Kind: mailbox.Unavailable, Op: "login",
	Text: `this app password is for an [[upstream]] with login = "oauth", but none has this user now`}

// AppPasswordVerified reports whether an Authenticator has verified an app password of a bridged
// user (Options.Bridged). Password is empty then.
func (c Credentials) AppPasswordVerified() bool { return c.appPasswordVerified }

func (a *Authenticator) isBridged(name string) bool {
	return a.o.Bridged != nil && name != "" && a.o.Bridged(name)
}

// verifyBridged checks the app password of a bridged user, and only then calls verify. The result
// has the hash of the app password.
func (a *Authenticator) verifyBridged(ctx context.Context, r request, verify Verifier) (mailbox.User, string, error) {
	hash, wellFormed := hashAppPassword(r.Password)
	if !wellFormed && !resemblesAppPassword(r.Password) {
		_, reason, err := a.refuse(ctx, r.Password, "no-app-password")
		return mailbox.User{}, reason, explain(err, "ALERT", noAppPassword)
	}
	reason, err := a.checkIssued(ctx, r, hash)
	if err != nil {
		return mailbox.User{}, reason, explain(err, "AUTHENTICATIONFAILED", wrongAppPassword)
	}
	r.Password = ""
	r.appPasswordVerified = true
	u, err := verify(ctx, r.remote, r.name, r.Credentials)
	if err != nil {
		return mailbox.User{}, "upstream", err
	}
	u.Password = bridgedMark + hash
	return u, "", nil
}

// resemblesAppPassword reports whether a password is probably an app password with a slip of the
// keyboard: a digit for a letter, hyphens for spaces, or a few characters more or less.
func resemblesAppPassword(password string) bool {
	const slips = 2
	length := 0
	for _, r := range strings.ToLower(password) {
		switch {
		case 'a' <= r && r <= 'z', '0' <= r && r <= '9':
			length++
		case r != ' ' && r != '-':
			return false
		}
	}
	return appPasswordLen-slips <= length && length <= appPasswordLen+slips
}

// checkIssued returns nil if the store has an app password with this hash, and it allows the login.
// The hash of a malformed password is empty.
func (a *Authenticator) checkIssued(ctx context.Context, r request, hash string) (reason string, err error) {
	u, err := a.o.Users.User(ctx, r.name)
	if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
		return "", err
	}
	p, issued := findAppPassword(u, bridgedMark+hash)
	switch {
	case err != nil, u.Name != r.name: // an alias would open another mailbox than its user's
		_, reason, err = a.refuse(ctx, r.Password, "unknown-user")
	case !issued:
		_, reason, err = a.refuse(ctx, r.Password, "wrong-password")
	default:
		_, reason, err = a.useAppPassword(ctx, r, u, p)
	}
	return reason, err
}

// explain gives ErrCredentials a text for the client.
func explain(err error, code, text string) error {
	if !errors.Is(err, ErrCredentials) {
		return err
	}
	return &RefusedError{Err: err, Code: code, Text: text}
}

// lacksToken reports whether the login of a bridged user has failed because Starling's own token does
// not work, for a reason that an administrator must look at.
func (a *Authenticator) lacksToken(name string, err error) bool {
	e, ok := errors.AsType[*mailbox.Error](err)
	return ok && e.Code == "ALERT" && a.isBridged(name)
}
