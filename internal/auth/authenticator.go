package auth

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/rs/zerolog"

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
	// Used records the use of a user's app password. It must return immediately. If it is nil, uses
	// are not recorded.
	Used func(u mailbox.User, use mailbox.AppPasswordUse)
	// Sources verify the passwords of users who have none in the store; nil if there are none.
	Sources Sources
	// IsPublic reports whether the account with this name has public mailboxes and no password. No
	// source, token or certificate opens it. Nil: there is no such account.
	IsPublic func(ctx context.Context, name string) (bool, error)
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

// isUpstream reports whether the user with this name belongs to a backend. That includes bridged
// users, whose app passwords this node verifies. The cache does not store the logins of either.
func (a *Authenticator) isUpstream(name string) bool {
	return a.o.Upstreams != nil && name != "" && a.o.Upstreams.Serves(name)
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
	a.cache.forget(func(l *Login) bool { return l.Account == account })
}

// ForgetUser removes a user from the cache, and drops the user's remembered passwords. The name is
// normalised.
func (a *Authenticator) ForgetUser(name string) {
	a.o.Hasher.logins.ForgetPasswords(name) // first, so that no login fills the cache from them again
	a.cache.forget(func(l *Login) bool { return l.Name == name })
}

// ForgetAll empties the cache. Call it when events may have been lost.
func (a *Authenticator) ForgetAll() { a.cache.reset() }

// shorten limits the length of the client's text in the log.
func shorten(s string) string { return s[:min(len(s), 128)] }
