package proxy

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// ActiveScript returns the name of the active Sieve script on one side of a migration. It returns ""
// if there is none, or if ManageSieve is not configured there.
func ActiveScript(ctx context.Context, c *config.Config, side placement.Side, login imapclient.Auth, timeout time.Duration) (string, error) {
	p := New(Options{Config: func() *config.Config { return c }})
	t, err := p.sieveTarget(side)
	if errors.Is(err, errNoService) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	var expressible bool
	t.Mechanism, t.Initial, expressible = login.SASL()
	if !expressible {
		return "", auth.ErrCredentials
	}
	return passthrough.ActiveScript(ctx, t, timeout)
}

func (p *Proxy) sieveTarget(side placement.Side) (*passthrough.Target, error) {
	if side.IsLocal() {
		return p.localTarget(auth.ProtocolSieve)
	}
	u := upstreamNamed(p.o.Config(), side.Upstream)
	if u == nil || u.Service(config.ProtocolManageSieve) == "" {
		return nil, errNoService
	}
	service, err := serviceOf(u, auth.ProtocolSieve)
	if err != nil {
		return nil, err
	}
	found := source.Location{TLS: side.TLS, AnyCertificate: side.AnyCertificate}
	if u.Address == "" || side.Address != u.HostPort() { // chosen by a pool or a lookup
		found.Host = hostport.Host(side.Address)
	}
	server, err := service.at(found)
	if err != nil {
		return nil, err
	}
	return p.target(u, auth.ProtocolSieve, server)
}
