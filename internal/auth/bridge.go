package auth

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// A bridged user has mail on a backend that Starling opens with credentials of its own: OAuth tokens, or
// a master user. The backend cannot check the client then, so only an app password of the user with
// exactly this name is accepted for that.

// A Bridge tells which passwords the users of a backend have.
type Bridge int

// The values of Bridge.
const (
	NoBridge      Bridge = iota // only their own, which the backend checks
	OAuthBridge                 // only app passwords; Starling logs in with OAuth tokens
	MasterAllow                 // their own, and app passwords for which Starling logs in as a master user
	MasterRequire               // only such app passwords
)

// These marks begin the hashes of app passwords for a backend. So those of a local user never open mail on a
// backend, and no release opens the user's empty account in the store with these.
const (
	oauthMark  = "oauth:"
	masterMark = "master:"
)

func (b Bridge) mark() string {
	if b == OAuthBridge {
		return oauthMark
	}
	return masterMark
}

// NewPassword returns a new app password for a bridged user, and its hash for Service.AddAppPassword.
func (b Bridge) NewPassword() (password, hash string) {
	password, hash = AppPasswordFrom(rand.Text())
	return password, b.mark() + hash
}

// The refusals of a bridged user's password. They depend only on its form, so they do not show which
// users exist.
const (
	wrongAppPassword = "wrong user name or app password: this server%s accepts only the app passwords that its administrator has issued"
	noAppPassword    = "this server%s does not accept the account's own password: ask its administrator for an app password"
)

// refusal gives ErrCredentials one of these texts for the client.
func (b Bridge) refusal(err error, code, format string) error {
	if !errors.Is(err, ErrCredentials) || b == MasterAllow {
		return err
	}
	reason := ""
	if b == OAuthBridge {
		reason = " uses OAuth, and"
	}
	return &RefusedError{Err: err, Code: code, Text: fmt.Sprintf(format, reason)}
}

// OnlyBridged reports whether a user of the store has passwords, but none with which to read its mail.
// hasSource means that a login source may have the user.
func OnlyBridged(u mailbox.User, hasSource bool) bool {
	opensStore := func(p mailbox.AppPassword) bool {
		if strings.HasPrefix(p.Hash, masterMark) {
			return hasSource
		}
		return !strings.HasPrefix(p.Hash, oauthMark)
	}
	return !u.HasPassword() && len(u.AppPasswords) > 0 && !slices.ContainsFunc(u.AppPasswords, opensStore)
}

// These errors reject the right app password of a user who is no longer bridged. They are temporary,
// because a slip in the configuration is the likely cause.
var (
	errNoOAuthBridge = &mailbox.Error{Kind: mailbox.Unavailable, Op: "login",
		Text: `this app password is for an [[upstream]] with login = "oauth", but none has this user now`}
	errNoMasterBridge = &mailbox.Error{Kind: mailbox.Unavailable, Op: "login",
		Text: "this app password is for an [[upstream]] with app_passwords, but none has this user now"}
)

// checkMigrated returns nil if the app passwords for a backend's master user may open a user's account
// in the store. As for a migration, the user needs a password there, or in a source.
func (a *Authenticator) checkMigrated(ctx context.Context, u mailbox.User) error {
	if u.HasPassword() {
		return nil
	}
	if a.o.Sources == nil {
		return errNoMasterBridge
	}
	p, err := a.o.Sources.PasswordOf(ctx, u.Name, false)
	if err == nil && p.Source == "" {
		return errNoMasterBridge
	}
	return err
}

// AppPasswordVerified reports whether an Authenticator has verified an app password of a bridged
// user (Options.Bridge). Password is empty then.
func (c Credentials) AppPasswordVerified() bool { return c.appPasswordVerified }

func (a *Authenticator) bridgeOf(name string) Bridge {
	if a.o.Bridge == nil || name == "" {
		return NoBridge
	}
	return a.o.Bridge(name)
}

func (a *Authenticator) hasOAuthBridge(name string) bool { return a.bridgeOf(name) == OAuthBridge }

// verifyBridged checks the password of a bridged user. It asks the backend after an app password has
// matched, and with MasterAllow for all other passwords.
func (a *Authenticator) verifyBridged(ctx context.Context, r request, bridge Bridge) (Login, error) {
	hash, wellFormed := hashAppPassword(r.Password)
	switch {
	case wellFormed:
	case bridge == MasterAllow:
		return askBackend(ctx, r)
	case !resemblesAppPassword(r.Password):
		err := a.refuseAfterDummyHash(ctx, r.Password, reasonNoAppPassword)
		return Login{}, bridge.refusal(err, "ALERT", noAppPassword)
	}

	stored, err := a.o.Users.User(ctx, r.name)
	if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
		return Login{}, err // the backend would call an app password wrong
	}
	known := err == nil && stored.Name == r.name // an alias would open another mailbox than its user's
	p, issued := findAppPassword(stored, bridge.mark()+hash)
	switch {
	case known && issued:
		err = a.useAppPassword(ctx, r, stored, p)
	case bridge == MasterAllow:
		return askBackend(ctx, r)
	case known:
		err = a.refuseAfterDummyHash(ctx, r.Password, "wrong-password")
	default:
		err = a.refuseAfterDummyHash(ctx, r.Password, "unknown-user")
	}
	if err != nil {
		return Login{}, bridge.refusal(err, "AUTHENTICATIONFAILED", wrongAppPassword)
	}

	l, err := openBridged(ctx, r, bridge)
	if err != nil {
		return Login{}, withReason("upstream", err)
	}
	return l.byAppPassword(p), nil
}

const reasonNoAppPassword = "no-app-password"

// openBridged opens the account on the backend for a client whose app password has matched.
func openBridged(ctx context.Context, r request, bridge Bridge) (Login, error) {
	if r.Identity != "" && r.Identity != r.name {
		return Login{}, errMayNotAct
	}
	r.Password = ""
	r.appPasswordVerified = true
	u, err := r.verify(ctx, r.remote, r.name, r.Credentials)
	switch {
	case bridge == OAuthBridge:
	case mailbox.KindOf(err) == mailbox.NoPerm: // the master user is right, but the backend has locked the user
		err = fmt.Errorf("%w: %v", ErrDisabled, err)
	case errors.Is(err, ErrCredentials):
		// Devices must neither forget their passwords, nor count as guessing. %v drops ErrCredentials.
		err = &mailbox.Error{Kind: mailbox.Unavailable, Op: "login", Err: fmt.Errorf("the backend rejects the master user: %v", err)}
	}
	return u, err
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

// lacksToken reports whether the login of a bridged user has failed because Starling's own token does
// not work, for a reason that an administrator must look at.
func (a *Authenticator) lacksToken(name string, err error) bool {
	e, ok := errors.AsType[*mailbox.Error](err)
	return ok && e.Code == "ALERT" && a.hasOAuthBridge(name)
}
