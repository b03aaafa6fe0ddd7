package auth

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// Sources verify the passwords of users who have none in the store. They are directories outside of
// Starling, such as an LDAP server. The methods may be called from any number of goroutines.
type Sources interface {
	// User returns a user who logs in by other means than a password, for example with a token. For
	// a user without a password in the store, User asks the sources. If none of them knows the
	// user, the error is of kind NonExistent. If a source forbids all logins of the user, Disabled is
	// set in the result. If it allows them from some networks only, From has these networks.
	Directory
	PasswordSources

	// Verify asks the sources for the user with this normalised name, who has no password in the
	// store and perhaps no account. If the password is right, Verify returns the user's record in
	// the store, with an account. The password is never empty.
	//
	// The error is of kind NonExistent if no source knows the user, and of kind Unavailable if a
	// source did not answer. It is ErrCredentials for a wrong password, ErrAddress if the password is
	// right, but not with the client's address remote, and ErrDisabled or
	// ErrExpired if a source refuses the user in spite of the right password.
	Verify(ctx context.Context, remote netip.Addr, name, password string) (SourceUser, error)

	// For returns the sources for logins with c.Protocol, c.Port, c.Attempt and c.Peer, on which the answers
	// can depend.
	For(c Credentials) Sources

	// Version returns a number that grows when the sources notice a change of their own, such as of a file.
	Version() uint64
}

// A SourceUser is a user whose password a login source has verified.
type SourceUser struct {
	mailbox.User
	VerifiedBy mailbox.SourceLogin
}

// noticeSourceChanges drops the cached logins that a change of the sources may have made invalid.
func (a *Authenticator) noticeSourceChanges() {
	if a.o.Sources != nil {
		a.cache.setSourceVersion(a.o.Sources.Version())
	}
}

// usersFor returns the users who may log in as c does.
func (a *Authenticator) usersFor(c Credentials) Directory {
	if a.o.Sources == nil {
		return a.o.Users
	}
	return a.o.Sources.For(c)
}

// SourceStats are the counts of one source of users.
type SourceStats struct {
	Name    string        // as configured
	OK      uint64        // the password was right, or the source knows the name
	Refused uint64        // the password was wrong, or the user is disabled there
	Unknown uint64        // the source does not know the name
	Errors  uint64        // the source did not answer, or its answer was unusable
	Spent   time.Duration // sum of the time until the answers
}

// askSources verifies a password with the sources.
func (a *Authenticator) askSources(ctx context.Context, r request, name string) (SourceUser, error) {
	password := r.Password
	if password == "" || len(password) > MaxPasswordLen {
		return SourceUser{}, a.refuseAfterDummyHash(ctx, password, "no-password")
	}
	u, err := a.o.Sources.For(r.Credentials).Verify(ctx, r.remote, name, password)
	refused, hasText := errors.AsType[*RefusedError](err)
	switch {
	case hasText:
		return SourceUser{}, withReason("wrong-password", refused)
	case mailbox.KindOf(err) == mailbox.NonExistent:
		return SourceUser{}, a.refuseAfterDummyHash(ctx, password, "unknown-user")
	case errors.Is(err, ErrAddress):
		return SourceUser{}, a.refuseAfterDummyHash(ctx, password, "address")
	case errors.Is(err, ErrCredentials):
		return SourceUser{}, a.refuseAfterDummyHash(ctx, password, "wrong-password")
	case err == nil && u.Disabled:
		return SourceUser{}, ErrDisabled
	}
	return u, err
}

// alignRefusal makes refused logins equally long, so that their duration does not tell whether the
// store, a source or neither knows the user. A refused login that began at the time start waits
// until it has taken as long as the slowest refused login so far, but at most maxDisguise.
func (a *Authenticator) alignRefusal(ctx context.Context, start time.Time, err *error) {
	if !errors.Is(*err, ErrCredentials) {
		return
	}
	took := time.Since(start)
	slowest := a.slowestRefusal.note(took)
	if e := pause.Sleep(ctx, min(slowest, maxDisguise)-took); e != nil {
		*err = &mailbox.Error{Kind: mailbox.Unavailable, Op: "login", Err: e}
	}
}
