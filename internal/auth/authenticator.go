package auth

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/mailbox"
)

// These errors tell why a login failed. Each comment names the IMAP response code for the error
// (RFC 5530). An error of kind Unavailable means that the credentials could not be checked
// ([UNAVAILABLE]).
var (
	// ErrCredentials: unknown user or wrong password ([AUTHENTICATIONFAILED]).
	ErrCredentials = errors.New("invalid user name or password")
	// ErrAddress: the password is right, but not with the client's address ([AUTHENTICATIONFAILED]). It
	// wraps ErrCredentials, since clients must not learn that the password is right.
	ErrAddress = fmt.Errorf("%w for this address", ErrCredentials)
	// ErrDisabled: the password is right, but the user is disabled ([CONTACTADMIN]).
	ErrDisabled = errors.New("account is disabled")
	// ErrExpired: the password has expired ([EXPIRED]). Only backends and LDAP servers return it.
	ErrExpired = errors.New("password has expired")
	// ErrThrottled: too many failures; the password was not checked ([LIMIT]).
	ErrThrottled = errors.New("too many failed logins, try again later")
	// ErrLastAttempt accompanies a refusal after which a source wants the connection to end.
	ErrLastAttempt = errors.New("no further login on this connection")
)

// A Directory finds users; mailstore.Users is one. Names and aliases are normalised.
type Directory interface {
	// User returns the user with this name or alias. Its error is of kind NonExistent if there is
	// none.
	User(ctx context.Context, name string) (mailbox.User, error)
}

// Options configure an Authenticator. Users, Names and Hasher must be set.
type Options struct {
	Users    Directory
	Names    *Normalizer
	Hasher   *Hasher
	Cache    CacheOptions
	Throttle ThrottleOptions
	// Renew replaces the stored password hash of a user by renewed, which is a hash of the same
	// password. If the stored hash is not equal to old, Renew does nothing, since the password may
	// have changed (see RenewPassword of mailstore.Users). The Authenticator calls Renew at a login
	// if the stored hash is cheaper to compute than new ones, or is from another server. If Renew
	// is nil, a hash stays until the user gets a new password.
	Renew func(ctx context.Context, name, old, renewed string) error
	// Upstreams verify the logins of users whose mail is on other servers; nil if there are none.
	Upstreams Upstreams
	// Bridge tells whether the user with this normalised name has app passwords in Users for the mail on a
	// backend. Upstreams.Verify is called after one has matched (Credentials.AppPasswordVerified). Nil:
	// there are no such users.
	Bridge func(name string) Bridge
	// Tokens verify the OAuth 2.0 tokens of users in the store; nil: these users cannot log in with
	// tokens.
	Tokens Tokens
	// SaltKey is the secret from which SCRAM derives the salts for unknown users. It must be the
	// same on all nodes and after a restart, so that these salts do not change, and so that nodes
	// recognise a wrong password that is repeated. Nil: a random key.
	SaltKey []byte
	// AdminLogin allows administrators to log in for users who are no administrators.
	AdminLogin bool
	// Recipient returns the name of the user who gets the mail for an address, as
	// lmtp.Server.UserName does. It lets administrators log in for the identity "mailto:ADDRESS".
	// Nil: such an identity has no special meaning.
	Recipient func(ctx context.Context, address string) (string, error)
	// Used records the use of a user's app password. It must return immediately. If it is nil, uses
	// are not recorded.
	Used func(user string, use mailbox.AppPasswordUse)
	// Sources verify the passwords of users who have none in the store; nil if there are none.
	Sources Sources
	// Gate lets the logins of a user wait during a migration; may be nil.
	Gate *gate.Gate
	// Log gets one line for each failure, in the format of docs/reference/logs.md.
	Log zerolog.Logger
}

// An Authenticator verifies logins. It may be used from any number of goroutines. OnEvents must
// receive the events of all accounts. Otherwise an old password remains valid until its entry in
// the cache expires.
type Authenticator struct {
	o              Options
	cache          *cache
	queue          queue
	throttle       *throttle
	owners         owners // the user for whom each login name or alias counts in the throttle
	counters       counters
	refused        refusals
	slowestRefusal slowest // only with sources, see alignRefusal
}

// New returns an Authenticator.
func New(o Options) *Authenticator {
	if o.SaltKey == nil {
		o.SaltKey = make([]byte, 32)
		rand.Read(o.SaltKey)
	}
	throttle := newThrottle(o.Throttle)
	return &Authenticator{
		o:        o,
		cache:    newCache(o.Cache, o.SaltKey),
		throttle: throttle,
		owners:   owners{byName: newTable[string, string](throttle.o.Size)},
		refused:  refusals{table: newTable[refusalKey, Refusal](maxRefusals)},
	}
}

// Mechanisms returns the SASL mechanisms for AUTH= capabilities. Some of them may work only for
// users of backends.
func (a *Authenticator) Mechanisms() []string {
	list := Mechanisms()
	needsPassword := a.o.Upstreams != nil || a.o.Sources != nil // which SCRAM does not send
	if a.o.Hasher.scram > 0 && !needsPassword {
		list = append(list, SCRAM)
	}
	if a.o.Tokens != nil {
		return append(list, OAuthBearer, XOAuth2)
	}
	if a.o.Upstreams != nil {
		list = append(list, a.o.Upstreams.Mechanisms()...)
	}
	return list
}

// Login verifies a user name and a password. remote is the client's address; it is zero for a
// client on a Unix socket. After failed logins, Login waits before it checks the password. If ctx
// ends, the error is of kind Unavailable. Other errors are ErrCredentials, ErrDisabled, ErrExpired,
// ErrThrottled, and errors of the store or backend.
func (a *Authenticator) Login(ctx context.Context, remote netip.Addr, user, password string) (mailbox.User, error) {
	return a.LoginAs(ctx, remote, Credentials{User: user, Password: password})
}

// LoginUncached is Login for access that outlasts a connection. It does not use the cache, which may
// have a password that another node has replaced.
func (a *Authenticator) LoginUncached(ctx context.Context, remote netip.Addr, user, password string) (mailbox.User, error) {
	return a.LoginAs(ctx, remote, Credentials{User: user, Password: password, uncached: true})
}

// LoginAs verifies credentials as Login does, and checks whether the user may act for c.Identity.
// For a user of a backend, the backend decides. Of the other users, only administrators may act
// for somebody else, and only if Options.AdminLogin is set. For everybody else, c.Identity must be
// empty or one of the user's own names. Otherwise the error is of kind NoPerm
// ([AUTHORIZATIONFAILED]).
//
// The result is the user named by c.Identity, if that is set. Its Password is the hash of the
// password that the client has sent.
func (a *Authenticator) LoginAs(ctx context.Context, remote netip.Addr, c Credentials) (mailbox.User, error) {
	return a.LoginThrough(ctx, remote, c, nil)
}

// LoginThrough is like LoginAs, but for a user of a backend it calls verify instead of
// Upstreams.Verify, unless verify is nil. So wrong passwords are delayed and logged in the same way,
// whichever service of the backend checks them.
func (a *Authenticator) LoginThrough(ctx context.Context, remote netip.Addr, c Credentials, verify Verifier) (mailbox.User, error) {
	c = a.splitAgent(c)
	ctx, operation := a.o.Gate.Login(ctx, a.agentOf(c))
	defer operation.End()
	u, err := a.loginFor(ctx, remote, c, verify)
	if err != nil {
		return u, err
	}
	if !u.OnUpstream() {
		if err := gate.EnterStore(ctx, u.Name); err != nil {
			return mailbox.User{}, err
		}
	}
	operation.LoggedIn(u)
	return u, nil
}

// agentOf returns the normalised name of a user who wants to act for somebody else, or "".
func (a *Authenticator) agentOf(c Credentials) string {
	if c.Identity == "" {
		return ""
	}
	name, _ := a.o.Names.Normalize(c.User) // the login fails with an invalid name
	return name
}

// loginFor verifies credentials, and returns the user whose mail the client may use.
func (a *Authenticator) loginFor(ctx context.Context, remote netip.Addr, c Credentials, verify Verifier) (mailbox.User, error) {
	u, err := a.login(ctx, remote, c, verify)
	if err != nil {
		return u, err
	}
	actsForSelf := c.Identity == "" || c.Identity == c.User || a.isNameOf(u, c.Identity)
	if actsForSelf {
		return u, nil
	}
	name, err := a.o.Names.Normalize(c.User)
	if err == nil && a.isUpstream(name) {
		if c.Proof != nil { // checked locally, so the backend has not seen c.Identity
			return mailbox.User{}, errMayNotAct
		}
		return u, nil // the backend has checked c.Identity
	}
	user, err := a.actFor(ctx, u, c.Identity)
	if mailbox.KindOf(err) == mailbox.NoPerm {
		a.o.Log.Info().Str("remote", remote.String()).Str("user", u.Name).Str("authzid", shorten(c.Identity)).
			Msg("login refused: the user may not act for somebody else")
	}
	return user, err
}

// A request is a login whose credentials are being checked.
type request struct {
	Credentials
	remote netip.Addr
	name   string      // User, normalised; empty if no user can have it
	guess  fingerprint // of the name and the password
}

// login does the work of loginFor, but does not check c.Identity for users of the local store.
func (a *Authenticator) login(ctx context.Context, remote netip.Addr, c Credentials, verify Verifier) (mailbox.User, error) {
	name, _ := a.o.Names.Normalize(c.User) // an invalid name is throttled by its address alone
	r := request{Credentials: c, remote: remote, name: name, guess: a.cache.fingerprint(name, c.secret())}
	attempt, err := a.awaitTurn(ctx, r)
	if err != nil {
		return mailbox.User{}, err
	}
	defer a.throttle.undecided(attempt) // in case of a panic; does nothing after another result

	u, reason, err := a.check(ctx, r, verify)
	r.name = cmp.Or(r.name, u.Name) // the client may have sent only a token
	switch {
	case err == nil:
		a.recordSuccess(r, attempt, u.Name)
		u.AppPasswords = nil // connections need only the password with which they logged in
		return u, nil
	case isWrong(err):
		a.throttle.failed(attempt)
	case a.leftAfterMiss(r, err):
		a.throttle.dropped(attempt)
	case ctx.Err() == context.Canceled:
		a.throttle.abandoned(attempt)
	default:
		a.throttle.undecided(attempt)
	}
	a.reportRefusal(r, reason, err)
	if refusal, ok := errors.AsType[*RefusedError](err); ok {
		admission.Release(ctx)
		pause.Sleep(ctx, refusal.Wait) // if ctx ends, the login is refused all the same
	}
	return mailbox.User{}, err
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
	owner := cmp.Or(attempt.user, r.name) // as far as it was known before the login
	ownAccount := r.Identity == ""
	if ownAccount && accountUser != "" {
		owner = accountUser
		a.owners.set(r.name, owner) // a source or a lookup may know aliases that the store does not
	}
	a.throttle.succeeded(attempt, owner, r.name)
	a.counters.ok.Add(1)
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

// check verifies credentials of any kind. With ErrCredentials, it also returns the reason, in one
// word.
func (a *Authenticator) check(ctx context.Context, r request, verify Verifier) (u mailbox.User, reason string, err error) {
	if err := gate.Enter(ctx, r.name); err != nil {
		return u, "", err
	}
	if r.Proof == nil && a.isUpstream(r.name) {
		u, reason, err = a.checkUpstream(ctx, r, verify)
		r.name = gate.InStore(err)
		if r.name == "" {
			return u, reason, err
		}
	}
	u, reason, err = a.checkLocal(ctx, r)
	if err == nil && a.hasOAuthBridge(u.Name) { // reached by an alias or a token, but the mail is not here
		return a.refuse(ctx, r.Password, reasonNoAppPassword)
	}
	return u, reason, err
}

// checkUpstream is check for a user of a backend.
func (a *Authenticator) checkUpstream(ctx context.Context, r request, verify Verifier) (mailbox.User, string, error) {
	identity, err := a.o.Names.Normalize(r.Identity)
	if err == nil {
		r.Identity = identity // normalised, as Verify expects
	}
	if verify == nil {
		verify = a.o.Upstreams.Verify
	}
	if bridge := a.bridgeOf(r.name); bridge != NoBridge && !r.hasToken() {
		return a.verifyBridged(ctx, r, bridge, verify)
	}
	u, err := verify(ctx, r.remote, r.name, r.Credentials)
	return u, "upstream", err
}

// checkLocal is check for a user of the store.
func (a *Authenticator) checkLocal(ctx context.Context, r request) (mailbox.User, string, error) {
	switch {
	case r.Proof != nil: // SCRAM or a certificate
		return a.verifyProof(ctx, r)
	case r.hasToken(): // never compare a token with a password
		return a.verifyToken(ctx, r)
	}
	u, reason, isAppPassword, err := a.verifyAppPassword(ctx, r)
	if isAppPassword {
		return u, reason, err
	}
	return a.verifyPassword(ctx, r)
}

// isWrong reports whether the error of a login may be a sign of guessing.
func isWrong(err error) bool {
	if token, ok := errors.AsType[*TokenError](err); ok && token.Expired {
		return false
	}
	return errors.Is(err, ErrCredentials)
}

// reportRefusal counts and logs a login whose check has returned the error err.
func (a *Authenticator) reportRefusal(r request, reason string, err error) {
	token, isToken := errors.AsType[*TokenError](err)
	notAllowed := func(reason, user, message string) {
		a.counters.disabled.Add(1)
		a.refused.add(r.Credentials, r.remote, reason, err)
		a.o.Log.Info().Str("remote", r.remote.String()).Str("user", user).Msg(message)
	}
	switch {
	case isWrong(err):
		a.counters.failed.Add(1)
		a.refused.add(r.Credentials, r.remote, reason, err)
		// The filter for fail2ban in the manual relies on the order of the fields: the address must
		// come before any text from the client.
		line := a.o.Log.Warn().Str("remote", r.remote.String()).Str("reason", reason).Str("user", shorten(r.User))
		if isToken && token.Found != "" {
			line = line.Str("found", token.Found)
		}
		line.Msg("authentication failed")
	case isToken: // only expired tokens are not wrong
		notAllowed("expired", shorten(r.User), "login with an expired token")
	case errors.Is(err, ErrExpired):
		notAllowed("expired", r.name, "login with an expired password")
	case errors.Is(err, ErrDisabled):
		notAllowed("disabled", r.name, "login of a disabled user")
	case a.lacksToken(r.name, err):
		notAllowed("oauth", r.name, "login of a user without a working OAuth grant")
	case mailbox.KindOf(err) == mailbox.NoPerm:
		a.counters.errors.Add(1) // not as disabled: the password may be unchecked
		a.refused.add(r.Credentials, r.remote, "not-authorized", err)
	default:
		a.counters.errors.Add(1)
		a.refused.add(r.Credentials, r.remote, ReasonUnavailable, err)
	}
}

// isUpstream reports whether a backend verifies the logins of the user with this name. The cache
// does not store such logins.
func (a *Authenticator) isUpstream(name string) bool {
	return a.o.Upstreams != nil && name != "" && a.o.Upstreams.Serves(name)
}

func (a *Authenticator) isNameOf(u mailbox.User, name string) bool {
	name, err := a.o.Names.Normalize(name)
	return err == nil && (u.Name == name || slices.Contains(u.Aliases, name))
}

// OnEvents removes accounts with changed credentials from the cache.
func (a *Authenticator) OnEvents(events []mailbox.Event) {
	for i := range events {
		if events[i].Kind == mailbox.EventCredentialsChanged {
			a.Forget(events[i].Account)
		}
	}
}

// Forget removes one account from the cache.
func (a *Authenticator) Forget(account mailbox.AccountID) {
	a.cache.forget(func(u *mailbox.User) bool { return u.Account == account })
}

// ForgetUser removes a user from the cache, and drops the user's remembered passwords. The name is
// normalised.
func (a *Authenticator) ForgetUser(name string) {
	a.o.Hasher.logins.ForgetPasswords(name) // first, so that no login fills the cache from them again
	a.cache.forget(func(u *mailbox.User) bool { return u.Name == name })
}

// ForgetAll empties the cache. Call it when events may have been lost.
func (a *Authenticator) ForgetAll() { a.cache.reset() }

// shorten limits the length of the client's text in the log.
func shorten(s string) string { return s[:min(len(s), 128)] }
