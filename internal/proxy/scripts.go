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

// ErrNoManageSieve means that a backend has no managesieve in the configuration.
var ErrNoManageSieve = errors.New("the backend has no managesieve")

// ReadScripts calls passthrough.ReadScripts for a side of a migration that is on a backend.
func ReadScripts(
	ctx context.Context,
	c *config.Config,
	side placement.Side,
	login imapclient.Auth,
	maxSize int64,
	timeout time.Duration,
) (passthrough.Scripts, error) {
	p := New(Options{Config: func() *config.Config { return c }})
	t, err := p.sieveTarget(side)
	if err != nil {
		return passthrough.Scripts{}, err
	}
	var expressible bool
	t.Mechanism, t.Initial, expressible = login.SASL()
	if !expressible {
		return passthrough.Scripts{}, auth.ErrCredentials
	}
	return passthrough.ReadScripts(ctx, t, maxSize, timeout)
}

func (p *Proxy) sieveTarget(side placement.Side) (*passthrough.Target, error) {
	u := upstreamNamed(p.o.Config(), side.Upstream)
	if u == nil || u.Service(config.ProtocolManageSieve) == "" {
		return nil, ErrNoManageSieve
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
