package proxy

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/auth/source"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/base/hostport"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// ActiveScript returns the name of the active Sieve script on one side of a migration. It returns ""
// if there is none, or if ManageSieve is not configured there.
func ActiveScript(ctx context.Context, c *config.Config, side placement.Side, login conn.Auth, timeout time.Duration) (string, error) {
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
	found := source.Location{Place: auth.Place{TLS: side.TLS, AnyCertificate: side.AnyCertificate}}
	if u.Address == "" || side.Address != u.HostPort() { // chosen by a pool or a lookup
		found.Host = hostport.Host(side.Address)
	}
	server, err := service.at(found)
	if err != nil {
		return nil, err
	}
	return p.target(u, auth.ProtocolSieve, server)
}
