package proxy

import (
	"context"
	"errors"
	"net/netip"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/auth/source"
	"github.com/starling-mail/starling/internal/director"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// protocolLMTP is the Protocol of a delivery.
const protocolLMTP = "lmtp"

// A Login asks for a route.
type Login struct {
	Name   string     // of the user who logs in; normalised, like Identity
	Remote netip.Addr // of the client
	auth.Credentials

	nobody   bool // nobody logs in, so the lookup ignores passwords and restrictions
	fresh    bool // the lookup must not answer from its memory
	noLookup bool // the lookup is not asked
}

// A Route leads to a user's mail.
type Route struct {
	Account
	Server

	Own conn.Auth // the client's credentials, with the name on the server
	// Master opens the account without the client's credentials. It comes from the lookup, or from
	// login = "master", and may be nil.
	Master *conn.Auth
	// Verified means that the lookup has verified the client's password.
	Verified bool

	found source.Location // the answer of the lookup; zero without one
	hold  *director.Hold  // keeps the user on this server; nil outside of a pool
}

// Route answers for a user of an upstream: which account is this, under which name, on which server,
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
		ctx, cancel := context.WithTimeoutCause(ctx, r.Upstream.LoginTimeout, errors.New("no answer in time"))
		defer cancel()
		if r.hold, err = p.director.Hold(ctx, r.Upstream.Name, r.PoolKey); err != nil {
			return nil, unavailable(err)
		}
		found = poolServer(r.hold.Address())
	}
	if r.Server, err = s.at(found); err != nil {
		r.Release()
		return nil, unavailable(err)
	}
	return r, nil
}

// Release lets the user move to another server of the pool. It is called after the last
// connection on this route has ended. Further calls have no effect.
func (r *Route) Release() {
	if r.hold != nil {
		r.hold.Release()
	}
}

// follow finds the route of a login, and calls connect with it. connect takes over the duty to release
// the route. If the login fails and the user may have another server by now, follow tries that one.
func (p *Proxy) follow(ctx context.Context, l Login, connect func(*Route) error) (*Route, error) {
	var failed *Route
	var failure error
	for range 8 {
		r, err := p.Route(ctx, l)
		if isRefusal(err) {
			p.reportRefusal(ctx, l)
		}
		if err != nil {
			return nil, err
		}
		if failed != nil && r.Server == failed.Server && r.LoginName == failed.LoginName && r.Verified == failed.Verified {
			r.Release()
			return nil, failure
		}
		err = connect(r)
		unreachable := mailbox.KindOf(err) == mailbox.Unavailable
		switch {
		case err == nil:
			p.named.add(r, l.Protocol)
			return r, nil
		case errors.Is(err, upstream.ErrMoved): // the user's other clients had to leave a server first
			continue
		case failed != nil:
			return nil, err
		case unreachable && r.hold != nil:
			p.director.Check(ctx, r.Upstream.Name, r.hold.Address())
		case !r.found.Remembered || !unreachable && !errors.Is(err, auth.ErrCredentials):
			return nil, err
		}
		l.fresh, failed, failure = true, r, err
	}
	return nil, unavailable(errors.New("the user gets another server again and again"))
}

func unavailable(err error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "find the user's server", Err: err}
}
