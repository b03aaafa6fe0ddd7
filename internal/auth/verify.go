package auth

import (
	"cmp"
	"context"
	"errors"
	"net/netip"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/mailbox"
)

// This file has the steps of a login, in their order.

// Authenticate verifies the credentials of a client with the address remote, which is zero on a Unix
// socket. After failed logins, it waits before it checks them. If ctx ends, the error is of kind
// Unavailable. Other errors wrap ErrCredentials, ErrDisabled, ErrExpired or ErrThrottled, or are
// those of the store or backend.
//
// The result is for the user named by c.Identity, if that is set. For a user of a backend, the backend
// decides on this. Of the other users, only administrators may act for somebody else, and only if
// Options.AdminLogin is set. Otherwise the error is of kind NoPerm ([AUTHORIZATIONFAILED]).
func (a *Authenticator) Authenticate(ctx context.Context, remote netip.Addr, c Credentials) (Login, error) {
	return a.AuthenticateWith(ctx, remote, c, nil)
}

// AuthenticateWith is like Authenticate, but for a user of a backend it calls verify instead of
// Upstreams.Verify, unless verify is nil. So wrong passwords are delayed and logged in the same way,
// whichever service of the backend checks them.
func (a *Authenticator) AuthenticateWith(ctx context.Context, remote netip.Addr, c Credentials, verify Verifier) (Login, error) {
	r := a.newRequest(remote, c, verify)
	ctx, operation := a.o.Gate.Login(ctx, r.agentName())
	defer operation.End()

	l, err := a.verifyThrottled(ctx, r)
	if err != nil {
		return Login{}, err
	}
	l, err = a.authorize(ctx, r, l)
	if err != nil {
		return Login{}, err
	}
	if !l.OnBackend {
		if err := gate.EnterStore(ctx, l.Name); err != nil {
			return Login{}, err
		}
	}
	l.UsedAliases = l.aliasesAmong(r.sentName, r.identity)
	operation.LoggedIn(mailbox.User{Name: l.Name, Account: l.Account})
	return l, nil
}

// verifyThrottled calls verifyCredentials when the throttle allows it, and counts and logs the result.
func (a *Authenticator) verifyThrottled(ctx context.Context, r request) (Login, error) {
	attempt, err := a.awaitTurn(ctx, r)
	if err != nil {
		return Login{}, err
	}
	defer a.throttle.undecided(attempt) // in case of a panic; does nothing after another result

	l, err := a.verifyCredentials(ctx, r)
	switch {
	case err == nil:
		a.recordSuccess(r, attempt, l.Name)
		return l, nil
	case isWrong(err):
		a.throttle.failed(attempt)
	case a.leftAfterMiss(r, err):
		a.throttle.dropped(attempt)
	case ctx.Err() == context.Canceled:
		a.throttle.abandoned(attempt)
	default:
		a.throttle.undecided(attempt)
	}
	a.reportRefusal(r, err)
	if refusal, ok := errors.AsType[*RefusedError](err); ok {
		admission.Release(ctx)
		pause.Sleep(ctx, refusal.Wait) // if ctx ends, the login is refused all the same
	}
	return Login{}, err
}

// awaitTurn waits until the throttle lets a login run. It counts and logs a login that may not.
func (a *Authenticator) awaitTurn(ctx context.Context, r request) (*attempt, error) {
	owner := a.ownerOf(ctx, r.name)
	a.counters.delayed.Add(1)
	attempt, err := a.throttle.wait(ctx, owner, r.remote, r.guess)
	a.counters.delayed.Add(-1)
	switch {
	case errors.Is(err, ErrThrottled):
		a.counters.throttled.Add(1)
		a.refused.add(r.Credentials, r.remote, "throttled", err)
		a.o.Log.Info().Str("remote", r.remote.String()).Str("user", shorten(r.User)).Msg("authentication throttled")
		return nil, err
	case err != nil:
		a.counters.errors.Add(1)
		return nil, &mailbox.Error{Kind: mailbox.Unavailable, Op: "login", Err: err}
	}
	return attempt, nil
}

// leftAfterMiss reports whether a client has left a queue that another password would have bypassed.
// A guesser could otherwise hang up after a moment, and never be counted.
func (a *Authenticator) leftAfterMiss(r request, err error) bool {
	if errors.Is(err, admission.ErrLeftAfterMiss) {
		return true
	}
	return errors.Is(err, admission.ErrLeft) && a.cache.hasOther(r.guess, r.name, sourceKey(r.name, r.Credentials))
}

// recordSuccess ends the attempt of a login that has opened the account of accountUser. The throttle
// counts by the owner of the login name, which may be an alias.
func (a *Authenticator) recordSuccess(r request, attempt *attempt, accountUser string) {
	name := cmp.Or(r.name, accountUser) // the client may have sent only a token
	owner := cmp.Or(attempt.user, name) // as far as it was known before the login
	ownAccount := r.Identity == ""
	if ownAccount && accountUser != "" {
		owner = accountUser
		a.owners.set(name, owner) // a source or a lookup may know aliases that the store does not
	}
	a.throttle.succeeded(attempt, owner, name)
	a.counters.ok.Add(1)
}

// verifyCredentials lets the user's backend or this node check credentials of any kind.
func (a *Authenticator) verifyCredentials(ctx context.Context, r request) (Login, error) {
	if err := gate.Enter(ctx, r.name); err != nil {
		return Login{}, err
	}
	if r.Proof == nil && a.isUpstream(r.name) {
		l, err := a.verifyBackendUser(ctx, r)
		nameInStore := gate.InStore(err)
		if nameInStore == "" {
			return l, err
		}
		r.name = nameInStore
	}
	l, err := a.verifyLocalUser(ctx, r)
	if err != nil {
		return Login{}, err
	}
	if a.hasOAuthBridge(l.Name) { // reached by an alias or a token, but the mail is not here
		return Login{}, a.refuseAfterDummyHash(ctx, r.Password, reasonNoAppPassword)
	}
	if err := a.refusePublicAccount(ctx, r, l); err != nil {
		return Login{}, err
	}
	return l, nil
}

// refusePublicAccount returns an error if a login would open the account of the public mailboxes only
// because somebody outside the store has the same name. It also checks logins from the cache.
func (a *Authenticator) refusePublicAccount(ctx context.Context, r request, l Login) error {
	if a.o.IsPublic == nil || !l.isExternal() {
		return nil
	}
	public, err := a.o.IsPublic(ctx, l.Name)
	if err != nil || !public {
		return err
	}
	return a.refuseAfterDummyHash(ctx, r.Password, "public-mailboxes")
}

// verifyBackendUser checks the credentials of a user whose mail is on a backend.
func (a *Authenticator) verifyBackendUser(ctx context.Context, r request) (Login, error) {
	r.Identity = cmp.Or(r.identity, r.Identity) // normalised, as Verify expects
	if r.verify == nil {
		r.verify = a.o.Upstreams.Verify
	}
	bridge := a.bridgeOf(r.name)
	if bridge != NoBridge && !r.hasToken() {
		return a.verifyBridged(ctx, r, bridge)
	}
	return askBackend(ctx, r)
}

// askBackend lets the user's backend check the client's own credentials.
func askBackend(ctx context.Context, r request) (Login, error) {
	l, err := r.verify(ctx, r.remote, r.name, r.Credentials)
	return l, withReason("upstream", err)
}

// verifyLocalUser checks the credentials of a user whose mail is in the store.
func (a *Authenticator) verifyLocalUser(ctx context.Context, r request) (Login, error) {
	switch {
	case r.Proof != nil: // SCRAM or a certificate
		return a.verifyProof(ctx, r)
	case r.hasToken(): // never compare a token with a password
		return a.verifyToken(ctx, r)
	}
	l, err := a.verifyAppPassword(ctx, r)
	if errors.Is(err, errNotIssued) {
		return a.verifyPassword(ctx, r)
	}
	return l, err
}
