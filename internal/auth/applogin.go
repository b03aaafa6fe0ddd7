package auth

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// useEvery is the shortest time between two recorded uses of an app password.
const useEvery = time.Hour

// errNotIssued means that the user has no such app password: the client may have sent the user's own
// password.
var errNotIssued = errors.New("not an app password of this user")

// verifyAppPassword checks an app password of a local user, or returns errNotIssued.
//
// The cache does not store these logins, so a revoked app password is refused immediately.
// Computing the hash takes less than a microsecond.
func (a *Authenticator) verifyAppPassword(ctx context.Context, r request) (Login, error) {
	hash, ok := hashAppPassword(r.Password)
	if !ok || r.name == "" {
		return Login{}, errNotIssued
	}
	u, err := a.usersFor(r.Credentials).User(ctx, r.name)
	if mailbox.KindOf(err) == mailbox.Unavailable && a.hasAppPassword(ctx, r.name, hash) {
		return Login{}, err // a source would call it a wrong password
	}
	if _, forOAuth := findAppPassword(u, oauthMark+hash); forOAuth && !a.hasOAuthBridge(u.Name) {
		return Login{}, errNoOAuthBridge
	}
	p, issued := findAppPassword(u, hash)
	if migrated, forMaster := findAppPassword(u, masterMark+hash); forMaster {
		if a.isUpstream(u.Name) { // the login has a local alias
			return Login{}, errNotIssued
		}
		if err := a.checkMigrated(ctx, u); err != nil {
			return Login{}, err
		}
		p, issued = migrated, true
	}
	if err != nil || !issued {
		return Login{}, errNotIssued // the caller looks for the user again, and reports the error
	}
	if err := a.checkSourceHash(ctx, u, p); err != nil {
		return Login{}, err
	}
	if err := a.useAppPassword(ctx, r, u, p); err != nil {
		return Login{}, err
	}
	return NewLogin(u, ByAppPassword).byAppPassword(p), nil
}

// errAppPasswordEnded has a text for the client, because a source that only renews a hash causes it too.
var errAppPasswordEnded = &RefusedError{Err: ErrCredentials, Code: "AUTHENTICATIONFAILED",
	Text: "this app password has ended, because the account's password has changed: revoke it, and create a new one"}

// checkSourceHash returns an error if an app password has ended with the user's password in a source.
func (a *Authenticator) checkSourceHash(ctx context.Context, u mailbox.User, p mailbox.AppPassword) error {
	if p.SourceHash == "" || !u.MayLogIn() { // useAppPassword has a better answer for those
		return nil
	}
	state, err := a.o.Hasher.CompareSource(ctx, a.o.Sources, u.Name, p.SourceHash)
	switch {
	case err != nil:
		return err
	case state == SourceLacksUser:
		return wrongCredentials("unknown-user")
	case state == SourceChanged:
		return withReason("app-password-ended", errAppPasswordEnded)
	}
	return nil
}

// hasAppPassword asks only the store, and no source of users.
func (a *Authenticator) hasAppPassword(ctx context.Context, name, hash string) bool {
	u, err := a.o.Users.User(ctx, name)
	_, issued := findAppPassword(u, hash)
	_, migrated := findAppPassword(u, masterMark+hash)
	return err == nil && (issued || migrated)
}

func findAppPassword(u mailbox.User, hash string) (mailbox.AppPassword, bool) {
	for _, p := range u.AppPasswords {
		if p.Hash == hash {
			return p, true
		}
	}
	return mailbox.AppPassword{}, false
}

// useAppPassword checks the limits of an app password that a client has sent, and records its use.
func (a *Authenticator) useAppPassword(ctx context.Context, r request, u mailbox.User, p mailbox.AppPassword) error {
	protocol := ProtocolIMAP
	switch {
	case r.Protocol == ProtocolSMTP:
		protocol = ProtocolSMTP
	case IsReadOnly(&p) && r.EnforcesReadOnly:
		protocol = ProtocolIMAPRead
	}
	switch {
	case len(p.Protocols) > 0 && !slices.Contains(p.Protocols, protocol):
		return a.refuseAfterDummyHash(ctx, r.Password, "app-password-protocol")
	case protocol == ProtocolIMAPRead && a.mayBeOtherService(r):
		return a.refuseAfterDummyHash(ctx, r.Password, "app-password-loopback")
	case !permits(p.From, r.remote):
		return a.refuseAfterDummyHash(ctx, r.Password, "app-password-address")
	case !permits(u.From, r.remote):
		return a.refuseAfterDummyHash(ctx, r.Password, "address")
	case !u.MayLogIn():
		return ErrDisabled
	}
	if a.o.Used != nil && time.Since(p.Used) >= useEvery {
		now := time.Now().UTC().Truncate(time.Second)
		a.o.Used(u, mailbox.AppPasswordUse{Hash: p.Hash, At: now, Address: r.remote.Unmap()})
	}
	return nil
}

// mayBeOtherService reports whether a login may come from a service on this machine that checks
// passwords by IMAP, and then opens the mail with an administrator's full rights.
func (a *Authenticator) mayBeOtherService(r request) bool {
	return a.o.AdminLogin && (r.remote.Unmap().IsLoopback() || r.Peer.Unmap().IsLoopback())
}
