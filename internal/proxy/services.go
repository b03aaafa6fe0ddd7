package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// Protocol returns the name of a passthrough service in package auth.
func Protocol(s passthrough.Service) string {
	for protocol, name := range configNames {
		if name == string(s) {
			return protocol
		}
	}
	return ""
}

// PassThrough does the work of passthrough.Options.Login for the protocol in c. The server of this protocol
// verifies the password of a backend's user, so the user needs no right to use IMAP.
func (p *Proxy) PassThrough(
	ctx context.Context,
	a *auth.Authenticator,
	remote netip.Addr,
	c auth.Credentials,
	connect passthrough.ConnectFunc,
) (*passthrough.Target, error) {
	var target *passthrough.Target // on a backend
	verify := func(ctx context.Context, remote netip.Addr, name string, c auth.Credentials) (_ auth.Login, err error) {
		login := Login{Name: name, Remote: remote, Credentials: c}
		target, err = p.connectUpstream(ctx, login, connect)
		if p.isPenalty(login, err) { // it is delayed and logged like the guesses before it
			return auth.Login{}, fmt.Errorf("%w: %w", auth.ErrCredentials, err)
		}
		if err != nil {
			return auth.Login{}, err
		}
		return target.Login, nil
	}
	login, err := a.AuthenticateWith(ctx, remote, c, verify)
	if err != nil {
		return nil, err
	}
	if !login.OnBackend {
		return p.connectLocal(ctx, login, c, connect)
	}
	target.Login = login // it has the app password of a bridged user
	return target, nil
}

// connectLocal logs in for a local user, whose credentials package auth has verified.
func (p *Proxy) connectLocal(
	ctx context.Context,
	login auth.Login,
	c auth.Credentials,
	connect passthrough.ConnectFunc,
) (*passthrough.Target, error) {
	t, err := p.localTarget(c.Protocol)
	if err != nil {
		return nil, unavailable(err)
	}
	t.Login = login
	if t.Local == nil {
		credentials := imapclient.SASLPlain(c.Identity, c.User, c.Password)
		if c.Mechanism != "" {
			credentials = token(c.User, c)
		}
		t.Mechanism, t.Initial, _ = credentials.SASL() // cannot fail: they are in SASL form already
	}
	if err := connect(ctx, t); err != nil {
		return nil, err
	}
	if t.Local == nil {
		reportLogin(p.health.Server(localSubmission, t.Address), health.Submission, login.Name, t)
	}
	return t, nil
}

// connectUpstream finds the server of a backend's user, and logs in there.
func (p *Proxy) connectUpstream(ctx context.Context, l Login, connect passthrough.ConnectFunc) (t *passthrough.Target, err error) {
	_, err = p.follow(ctx, l, func(r *Route) (err error) {
		t, err = p.connectRoute(ctx, r, l, connect)
		if err != nil || !keepsHold(l.Protocol) {
			r.Release()
		}
		return err
	})
	return t, err
}

// keepsHold reports whether a session keeps its user on a pool's server (see director.Hold).
// Submission does not touch the user's storage, and a move must not cut a message.
func keepsHold(protocol string) bool { return protocol != auth.ProtocolSMTP }

// connectRoute logs in to the server of a route.
func (p *Proxy) connectRoute(ctx context.Context, r *Route, l Login, connect passthrough.ConnectFunc) (*passthrough.Target, error) {
	t, err := p.target(r.Upstream, l.Protocol, r.Server)
	if err != nil {
		return nil, unavailable(err)
	}
	t.Login = auth.NewBackendLogin(r.Name, r.ID(), nil)
	t.Upstream = r.Upstream.Name
	renamedByLookup := r.found.User != ""
	if renamedByLookup {
		// The lookup may return a master login such as bob*admin. The user's name is then bob.
		t.Name, _ = cutMaster(r.Upstream, r.LoginName)
	}
	if r.hold != nil && keepsHold(l.Protocol) {
		t.Notice = r.hold.Notice()
		t.Lost = r.hold.Lost()
		t.Held = r.hold.Held
		t.Done = r.hold.Release
	}
	recordLogin := p.observeTarget(r, l, t)
	logIn := func() error {
		err := connect(ctx, t)
		recordLogin(err)
		return err
	}
	if r.Own.Source() != nil {
		return t, p.connectWithGrant(ctx, r, l.Protocol, t, logIn)
	}
	credentials, asMaster, err := p.targetCredentials(ctx, t, r, l)
	if err != nil {
		return nil, err
	}
	if _, _, expressible := credentials.SASL(); !expressible {
		return nil, auth.ErrCredentials // no user has a name or a password with such a character
	}
	err = credentials.Present(ctx, r.Address, func(a imapclient.Auth) (secret.Verdict, error) {
		t.Mechanism, t.Initial, _ = a.SASL()
		err := logIn()
		return secret.Judge(err, func(err error) bool { return errors.Is(err, auth.ErrCredentials) }), err
	})
	if err == nil && !asMaster {
		err = p.confirmLogin(ctx, r, l, l.Protocol)
	}
	if asMaster && errors.Is(err, auth.ErrCredentials) {
		// The client's password is right, so the client must not be told otherwise: %v drops
		// ErrCredentials from the chain.
		err = unavailable(fmt.Errorf("the server refuses the master user, or the password from the lookup: %v", err))
	}
	return t, err
}

// targetCredentials returns the credentials for the server, and sets t.Verify. Those of the master user
// are used only after the client's own have been verified.
func (p *Proxy) targetCredentials(
	ctx context.Context,
	t *passthrough.Target,
	r *Route,
	l Login,
) (_ imapclient.Auth, asMaster bool, _ error) {
	service, _ := serviceOf(r.Upstream, l.Protocol) // Route has reported any error
	hasToken := l.Mechanism != ""                   // the service may not accept tokens
	separateHost := service.host != ""              // such a host may know only the master user
	prefersMaster := r.Master != nil && (hasToken || separateHost || l.AppPasswordVerified())
	verified := r.Verified
	if prefersMaster && !verified {
		if err := p.verifyOnly(ctx, l); err != nil {
			return imapclient.Auth{}, false, err
		}
		verified = true
	}
	if !verified {
		// Usually the server verifies the credentials. A submission server without AUTH gets only
		// the user's name, by XCLIENT, so the passthrough then calls Verify first.
		t.Verify = func(ctx context.Context) error { return p.verifyOnly(ctx, l) }
	}
	if verified && r.Master != nil {
		return *r.Master, true, nil
	}
	return r.Own, false, nil
}

// Check is an auth.Verifier for mail servers that only ask whether a user may send mail.
func (p *Proxy) Check(ctx context.Context, remote netip.Addr, name string, c auth.Credentials) (auth.Login, error) {
	l := Login{Name: name, Remote: remote, Credentials: c}
	r, err := p.account(ctx, l)
	if err == nil && !r.Verified {
		err = p.verifyOnly(ctx, l)
	}
	if err != nil {
		return auth.Login{}, err
	}
	return auth.NewBackendLogin(r.Name, r.ID(), nil), nil
}

// user returns the account's user for other packages than upstream.
func (a *Account) user() mailbox.User {
	return mailbox.UpstreamUser(a.Name, upstream.AccountID(a.Upstream.Name, a.storeName))
}

// target returns a passthrough service of a backend, without a user.
func (p *Proxy) target(u *config.Upstream, protocol string, s Server) (*passthrough.Target, error) {
	tlsConfig, err := p.tlsConfig(s, u.CAFile)
	if err != nil {
		return nil, err
	}
	return &passthrough.Target{
		Address:   s.Address,
		Dial:      p.dial(s.Address, timeouts(u)),
		TLS:       tlsConfig,
		Implicit:  s.Security == imapclient.TLS,
		SendProxy: slices.Contains(u.SendProxy, configNames[protocol]),
	}, nil
}

// localTarget returns a passthrough service of the local users, without a user.
func (p *Proxy) localTarget(protocol string) (*passthrough.Target, error) {
	c := p.o.Config()
	name := configNames[protocol]
	if c.StoreServes(name) && p.o.LocalService != nil {
		return &passthrough.Target{Local: p.o.LocalService(passthrough.Service(name))}, nil
	}
	s, err := localServer(c, protocol)
	if err != nil {
		return nil, err
	}
	return p.target(&config.Upstream{SendProxy: c.Proxy.SendProxy}, protocol, s)
}

// Servers implements passthrough.Options.Servers. It leaves out the servers that are marked as down or known to
// be dead. A server that a lookup has named is listed after the first successful login there.
func (p *Proxy) Servers(service passthrough.Service) (list []*passthrough.Target) {
	protocol, c := Protocol(service), p.o.Config()
	// The store takes no features away from the users of backends. Its own users learn theirs after the login.
	t, err := p.localTarget(protocol)
	if err == nil && (t.Local == nil || !c.BackendServes(string(service))) {
		list = append(list, t)
	}
	for i := range c.Upstreams {
		for _, t := range p.targetsOf(&c.Upstreams[i], protocol) {
			listed := slices.ContainsFunc(list, func(other *passthrough.Target) bool { return other.Address == t.Address })
			if !listed {
				list = append(list, t)
			}
		}
	}
	return list
}

// targetsOf returns the usable servers of a backend for a protocol. An address may occur twice.
func (p *Proxy) targetsOf(u *config.Upstream, protocol string) (list []*passthrough.Target) {
	service, err := serviceOf(u, protocol)
	if err != nil {
		return nil
	}
	configured := source.Location{} // an empty location means the address in the configuration
	locations := append(p.named.list(u.Name, protocol), configured)
	for _, address := range u.ServerAddresses() {
		if p.director.Usable(u.Name, address) {
			locations = append(locations, poolServer(address))
		}
	}
	for _, found := range locations {
		server, err := service.at(found)
		if err != nil {
			continue // for example, the backend has no address of its own
		}
		t, err := p.target(u, protocol, server)
		if err != nil {
			continue
		}
		t.Greeted = func(err error) {
			if err != nil { // a lookup's server is listed again after the next login there
				p.named.remove(u.Name, protocol, found)
			}
		}
		list = append(list, t)
	}
	return list
}
