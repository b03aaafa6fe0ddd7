package proxy

import (
	"slices"

	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/callout"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// An LMTPServer is the LMTP service of a backend's server.
type LMTPServer struct {
	Health *health.Server
	// Pool has the LMTP addresses of the other servers, if the server belongs to a pool.
	Pool []string
}

// LMTPServersAt returns the servers to which routes with an address lead. Several backends can share one.
func (p *Proxy) LMTPServersAt(address string) (list []LMTPServer) {
	for _, b := range p.Backends() {
		if b.LMTPAddress() != address {
			continue
		}
		server := LMTPServer{Health: b.Server}
		if b.Pool {
			server.Pool = otherLMTPAddresses(b.upstream, b.Address())
		}
		list = append(list, server)
	}
	return list
}

// LMTPAddress returns the address under which deliveries know a server.
func (b Backend) LMTPAddress() string {
	if b.Pool {
		return poolLMTPAddress(b.upstream, b.Address())
	}
	return b.Address()
}

// lmtpAddressOf is Backend.LMTPAddress for the health of a server.
func (p *Proxy) lmtpAddressOf(s *health.Server) string {
	u := upstreamNamed(p.o.Config(), s.Upstream())
	if u != nil && slices.Contains(u.ServerAddresses(), s.Address()) {
		return poolLMTPAddress(u, s.Address())
	}
	return s.Address()
}

// calloutStatus implements health.Monitor.Callouts.
func (p *Proxy) calloutStatus(s *health.Server) callout.Status {
	address := p.lmtpAddressOf(s)
	if address == "" {
		return callout.Status{}
	}
	return p.callouts.Status(address)
}

// LikelyPoolServer predicts the IMAP address of a user's server in a pool. It asks no other node, and returns ""
// outside of pools.
func (p *Proxy) LikelyPoolServer(u *config.Upstream, name string) string {
	if len(u.Servers) == 0 {
		return ""
	}
	return p.director.LikelyServer(u.Name, p.likelyPoolKey(u, name))
}

// LikelyLMTPAddress predicts the server for a recipient's next mail. It asks neither a lookup nor another
// node, and may return "".
func (p *Proxy) LikelyLMTPAddress(c callout.Candidate) string {
	u := p.UpstreamOf(c.Name)
	if u == nil {
		return ""
	}
	service, err := serviceOf(u, protocolLMTP)
	switch {
	case err != nil:
		return ""
	case service.host != "":
	case len(u.Servers) > 0:
		member := p.LikelyPoolServer(u, c.Name)
		if member == "" {
			return ""
		}
		return poolLMTPAddress(u, member)
	case u.Lookup != "":
		return c.Server
	}
	server, _ := service.at(source.Location{}) // deliveries report the error
	return server.Address
}

// poolLMTPAddress returns the LMTP address of a pool's server, or "" if deliveries go elsewhere.
func poolLMTPAddress(u *config.Upstream, member string) string {
	service, err := serviceOf(u, protocolLMTP)
	if err != nil || service.host != "" {
		return ""
	}
	server, _ := service.at(poolServer(member)) // deliveries report the error
	return server.Address
}

func otherLMTPAddresses(u *config.Upstream, member string) (list []string) {
	for _, other := range u.ServerAddresses() {
		if other != member {
			list = append(list, poolLMTPAddress(u, other))
		}
	}
	return list
}
