package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/auth/source"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/relay"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// Protocol returns the name of a relayed service in package auth.
func Protocol(s relay.Service) string {
	for protocol, name := range configNames {
		if name == string(s) {
			return protocol
		}
	}
	return ""
}

// Relay does the work of relay.Options.Login for the protocol in c. The server of this protocol
// verifies the password of an upstream's user, so the user needs no right to use IMAP.
func (p *Proxy) Relay(ctx context.Context, a *auth.Authenticator, remote netip.Addr, c auth.Credentials, connect func(context.Context, *relay.Target) error) (*relay.Target, error) {
	var t *relay.Target
	u, err := a.LoginThrough(ctx, remote, c, func(ctx context.Context, remote netip.Addr, name string, c auth.Credentials) (mailbox.User, error) {
		l := Login{Name: name, Remote: remote, Credentials: c}
		_, err := p.follow(ctx, l, func(r *Route) (err error) {
			if t, err = p.relayOn(ctx, r, l, connect); err != nil {
				r.Release()
			}
			return err
		})
		if err != nil {
			return mailbox.User{}, err
		}
		return t.User, nil
	})
	if err != nil {
		return nil, err
	} else if t != nil {
		return t, nil
	}
	// The user is local, and package auth has verified the password.
	if t, err = p.localTarget(c.Protocol); err != nil {
		return nil, unavailable(err)
	}
	credentials := conn.SASLPlain(c.Identity, c.User, c.Password)
	if c.Mechanism != "" {
		credentials = token(c.User, c)
	}
	t.User = u
	t.Mechanism, t.Initial, _ = credentials.SASL()
	if err := connect(ctx, t); err != nil {
		return nil, err
	}
	return t, nil
}

// relayOn logs in to the server of a route.
func (p *Proxy) relayOn(ctx context.Context, r *Route, l Login, connect func(context.Context, *relay.Target) error) (*relay.Target, error) {
	t, err := p.target(r.Upstream, l.Protocol, r.Server)
	if err != nil {
		return nil, unavailable(err)
	}
	t.User = mailbox.User{Name: r.Name, Account: upstream.AccountID(r.Upstream.Name, r.storeName)}
	if r.found.User != "" { // a lookup may name bob*master for logins
		t.Name, _ = cutMaster(r.Upstream, r.LoginName)
	}
	if l.Protocol == auth.ProtocolSMTP { // it does not touch the user's storage, and a move must not cut a message
		defer r.Release()
	} else if h := r.hold; h != nil {
		t.Leave, t.Lost, t.Held, t.Done = h.Leave(), h.Lost(), h.Held, h.Release
	}
	// A service may lack tokens, and one on a host of its own may know only the master user.
	verified := r.Verified
	if s, _ := serviceOf(r.Upstream, l.Protocol); !verified && r.Master != nil && (l.Mechanism != "" || s.host != "") {
		if err := p.verifyOnly(ctx, l); err != nil {
			return nil, err
		}
		verified = true
	}
	credentials, asMaster := r.Own, verified && r.Master != nil
	if asMaster {
		credentials = *r.Master
	} else if !verified {
		t.Verify = func(ctx context.Context) error { return p.verifyOnly(ctx, l) }
	}
	var ok bool
	if t.Mechanism, t.Initial, ok = credentials.SASL(); !ok {
		return nil, auth.ErrCredentials // no user has a name or a password with such a character
	}
	err = connect(ctx, t)
	if asMaster && errors.Is(err, auth.ErrCredentials) {
		// The client's password is right, so the client must not be told otherwise.
		err = unavailable(fmt.Errorf("the server refuses the master user, or the password from the lookup: %v", err))
	}
	return t, err
}

// Check is an auth.Verifier for mail servers that only ask whether a user may send mail.
func (p *Proxy) Check(ctx context.Context, remote netip.Addr, name string, c auth.Credentials) (mailbox.User, error) {
	l := Login{Name: name, Remote: remote, Credentials: c}
	r, err := p.account(ctx, l)
	if err == nil && !r.Verified {
		err = p.verifyOnly(ctx, l)
	}
	if err != nil {
		return mailbox.User{}, err
	}
	return mailbox.User{Name: r.Name, Account: upstream.AccountID(r.Upstream.Name, r.storeName)}, nil
}

// target returns a relayed service of an upstream, without a user.
func (p *Proxy) target(u *config.Upstream, protocol string, s Server) (t *relay.Target, err error) {
	t = &relay.Target{Address: s.Address, Dial: p.dial(s.Address, timeouts(u)), Implicit: s.Security == conn.TLS, SendProxy: slices.Contains(u.SendProxy, configNames[protocol])}
	t.TLS, err = p.tlsConfig(s, u.CAFile)
	return t, err
}

// localTarget returns a relayed service of the local users, without a user.
func (p *Proxy) localTarget(protocol string) (*relay.Target, error) {
	c := p.o.Config()
	s, err := localServer(c, protocol)
	if err != nil {
		return nil, err
	}
	return p.target(&config.Upstream{SendProxy: c.Proxy.SendProxy}, protocol, s)
}

// Servers implements relay.Options.Servers. It leaves out the servers that are marked as down or known to
// be dead. The servers of a lookup count from their first login on.
func (p *Proxy) Servers(service relay.Service) (list []*relay.Target) {
	protocol, c := Protocol(service), p.o.Config()
	if t, err := p.localTarget(protocol); err == nil {
		list = append(list, t)
	}
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		s, err := serviceOf(u, protocol)
		if err != nil {
			continue
		}
		places := append(p.named.list(u.Name, protocol), source.Location{}) // the latter is at the upstream's address
		for _, address := range u.ServerAddresses() {
			if p.director.Usable(u.Name, address) {
				places = append(places, poolServer(address))
			}
		}
		for _, found := range places {
			server, err := s.at(found)
			if err != nil || slices.ContainsFunc(list, func(t *relay.Target) bool { return t.Address == server.Address }) {
				continue
			}
			if t, err := p.target(u, protocol, server); err == nil {
				t.Failed = func() { p.named.remove(u.Name, protocol, found) }
				list = append(list, t)
			}
		}
	}
	return list
}

// namedServers are the servers that lookups have named for successful logins. The zero value is empty.
type namedServers struct {
	mu  sync.Mutex
	all map[namedServer]struct{}
}

type namedServer struct {
	upstream string
	protocol string // empty if the lookup names the same server for all protocols
	place    auth.Place
}

// maxNamed limits namedServers. Further servers have no say in the features.
const maxNamed = 1000

func newNamedServer(upstream, protocol string, found source.Location) namedServer {
	if !found.PortForProtocol {
		protocol = ""
	}
	return namedServer{upstream, protocol, auth.Place{Host: found.Host, Port: found.Port, TLS: found.TLS, AnyCertificate: found.AnyCertificate}}
}

func (n *namedServers) add(r *Route, protocol string) {
	if r.found.Host == "" || r.PoolKey != "" {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.all == nil {
		n.all = map[namedServer]struct{}{}
	}
	if len(n.all) < maxNamed {
		n.all[newNamedServer(r.Upstream.Name, protocol, r.found)] = struct{}{}
	}
}

func (n *namedServers) remove(upstream, protocol string, found source.Location) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.all, newNamedServer(upstream, protocol, found))
}

func (n *namedServers) list(upstream, protocol string) (list []source.Location) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for s := range n.all {
		if s.upstream == upstream && (s.protocol == "" || s.protocol == protocol) {
			list = append(list, source.Location{Place: s.place, PortForProtocol: s.protocol != ""})
		}
	}
	return list
}
