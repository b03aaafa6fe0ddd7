package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/lmtp/lmtpreply"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/loginroute"
	"github.com/starling-mail/starling/mailbox"
)

// protocolLMTP is the Protocol of a delivery.
const protocolLMTP = "lmtp"

// A Login asks for a route.
type Login struct {
	Name   string     // of the user who logs in; normalised, like Identity
	Remote netip.Addr // of the client
	auth.Credentials
	// TokenOwner is the account whose grant has given Token, for TryService. Empty: the token is a client's.
	TokenOwner string

	noCredentials bool // nobody logs in, so the lookup ignores passwords and restrictions
	fresh         bool // the lookup must not answer from its memory
	noLookup      bool // the lookup is not asked
	verified      bool // the caller has logged in by IMAP
}

// withoutClient returns the Login for a delivery, or for a question about a user.
func withoutClient(name, protocol string) Login {
	return Login{Name: name, Protocol: protocol, noCredentials: true}
}

// A Route leads to a user's mail.
type Route struct {
	Account
	Server

	Own imapclient.Auth // the client's credentials, with the name on the server
	// Master opens the account without the client's credentials. It comes from the lookup, or from
	// login = "master", and may be nil.
	Master *imapclient.Auth
	// Verified means that the lookup has verified the client's password.
	Verified bool

	found source.Location // the answer of the lookup; zero without one
	hold  *director.Hold  // keeps the user on this server; nil outside of a pool
	// migratedUser is the user whose placement has chosen this route, or empty.
	migratedUser string

	loginAnswered func() // keeps further delays from counting against the server; may be nil
}

// Route answers for a user of a backend: which account is this, under which name, on which server,
// at which addresses. The caller must Release the route.
//
// The error wraps ErrCredentials, ErrDisabled or ErrExpired of package auth if the lookup refuses the
// user. It is of kind NoPerm if the user may not act for l.Identity, and otherwise of kind Unavailable.
func (p *Proxy) Route(ctx context.Context, l Login) (*Route, error) {
	r, err := p.account(ctx, l)
	if err != nil {
		return nil, err
	}
	s, err := serviceOf(r.Upstream, l.Protocol)
	if err != nil {
		return nil, unavailable(err)
	}
	found := r.found
	if r.PoolKey != "" && s.host == "" {
		if p.director == nil {
			return r, nil
		}
		ctx, cancel := p.withHoldTimeout(ctx, r, l.Protocol)
		defer cancel()
		r.hold, err = p.director.Hold(ctx, r.Upstream.Name, r.PoolKey)
		if err != nil {
			return nil, unavailable(err)
		}
		p.poolKeys.set(p.poolLoginOf(r.Upstream, r.LoginName), r.PoolKey)
		found = poolServer(r.hold.Address())
	}
	r.Server, err = s.at(found)
	if err != nil {
		r.Release()
		return nil, unavailable(err)
	}
	return r, nil
}

// maxFailoverWait is enough for the failover of a user without running work.
const maxFailoverWait = 2 * time.Second

// withHoldTimeout limits the wait for a pool's server. During a failover, package lmtp repeats short attempts,
// so that the mail waits as long as the old server's other mail.
func (p *Proxy) withHoldTimeout(ctx context.Context, r *Route, protocol string) (context.Context, context.CancelFunc) {
	if protocol == protocolLMTP {
		reason := p.director.CheckFailover(r.Upstream.Name, r.PoolKey)
		if reason != nil {
			return context.WithTimeoutCause(ctx, maxFailoverWait, fmt.Errorf("%w: %w", lmtpreply.ErrDeferred, reason))
		}
	}
	return context.WithTimeoutCause(ctx, r.Upstream.LoginTimeout, errors.New("no answer in time"))
}

// Release lets the user move to another server of the pool. It is called after the last
// connection on this route has ended. Further calls have no effect.
func (r *Route) Release() {
	if r.hold != nil {
		r.hold.Release()
	}
}

// connected reports that the user has an established session on the route.
func (r *Route) connected(protocol string) {
	if r.hold != nil {
		r.hold.Connected(healthServices[protocol])
	}
}

// served reports that a login or a delivery on the route has succeeded.
func (r *Route) served() {
	if r.hold != nil {
		r.hold.Served()
	}
}

// expiresOnRefusal reports whether the user gets another server, now that a substitute has refused an account
// that has worked before.
func (r *Route) expiresOnRefusal() bool { return r.hold != nil && r.hold.Refused() }

// follow finds the route of a login, and calls connect with it. connect takes over the duty to release
// the route. If the login fails and the user may have another server by now, follow tries that one.
func (p *Proxy) follow(ctx context.Context, l Login, connect func(*Route) error) (*Route, error) {
	var last *Route // to which the login has gone
	router := loginroute.Router[*Route]{
		Find: func(fresh bool) (*Route, error) {
			l.fresh = fresh
			r, err := p.Route(ctx, l)
			if isRefusal(err) {
				p.reportRefusal(ctx, l)
			}
			return r, err
		},
		Connect: func(r *Route) error {
			last = r
			return connect(r)
		},
		MayHaveMoved: func(r *Route, err error) bool {
			if r.hold != nil && isUnavailable(err) {
				p.director.Check(ctx, r.hold, healthServices[l.Protocol])
			}
			if p.refusesKnownLogin(l, err) && r.expiresOnRefusal() {
				return true
			}
			return r.mayBeOutdated(err)
		},
	}
	r, err := router.Follow()
	if last != nil && p.refusesKnownLogin(l, err) && last.hold != nil && last.hold.AwaitsReturn() {
		return nil, unavailable(errSubstituteRefuses)
	}
	if err != nil {
		return nil, err
	}
	r.connected(l.Protocol)
	r.served()
	p.named.add(r, l.Protocol)
	p.rememberUser(r, l)
	return r, nil
}

var errSubstituteRefuses = errors.New("a substitute refuses a password that has just worked, " +
	"and the user cannot return to the earlier server yet")

// refusesKnownLogin reports whether err refuses credentials that have lately worked. Anybody can send others.
func (p *Proxy) refusesKnownLogin(l Login, err error) bool {
	return errors.Is(err, auth.ErrCredentials) && p.o.Stages != nil && p.o.Stages.IsKnown(l.attempt())
}

// SameAs implements loginroute.Route.
func (r *Route) SameAs(other *Route) bool {
	return r.Server == other.Server && r.LoginName == other.LoginName && r.Verified == other.Verified
}

// mayBeOutdated reports whether the pool or the lookup may give another route after a login has failed.
func (r *Route) mayBeOutdated(err error) bool {
	if isUnavailable(err) {
		return r.hold != nil || r.found.Remembered
	}
	return r.found.Remembered && errors.Is(err, auth.ErrCredentials)
}

func isUnavailable(err error) bool { return mailbox.KindOf(err) == mailbox.Unavailable }

func unavailable(err error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "find the user's server", Err: err}
}
