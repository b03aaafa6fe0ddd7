package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// Probe returns the probe for the servers of a pool.
func (p *Proxy) Probe(u *config.Upstream) director.Probe {
	dialer, dialerErr := Dialer(u)
	return func(ctx context.Context, service health.Service, address string) health.Result {
		if dialerErr != nil {
			return probeResult(dialerErr)
		}
		if service != health.IMAP {
			return probeResult(p.probeService(ctx, u, service, address))
		}
		return probeResult(p.probeIMAP(ctx, u, dialer, address))
	}
}

// ProbesLMTP reports whether each server of a pool has an LMTP port. Otherwise that probe always succeeds.
func ProbesLMTP(u *config.Upstream) bool {
	service, err := serviceOf(u, protocolLMTP)
	return err == nil && service.host == ""
}

// probeResult judges the error of a probe. A fault of this node, such as a lack of open files, counts
// as a success, because it must not evict the server's users. If the server is down too, the next
// failed login shows it.
func probeResult(err error) health.Result {
	result := connectionResult(err)
	if result.Outcome == health.Neutral {
		return health.Result{Outcome: health.OK}
	}
	return result
}

func (p *Proxy) probeIMAP(ctx context.Context, u *config.Upstream, dialer *imapclient.Dialer, address string) error {
	server := p.health.Server(u.Name, address)
	dialer = dialer.To(address, dialer.Security)
	dialer.Check = notOwn(p.o.Config())
	dialer.Addresses = &p.shared.addresses
	began := time.Now()
	c, err := dialer.Dial(ctx)
	if errors.Is(err, errOwn) {
		server.SetLoops(true)
	}
	if err != nil {
		return err
	}
	server.Greeted(time.Since(began))
	if certificate := c.Certificate(); certificate != nil {
		server.Secured(certificate.NotBefore, certificate.NotAfter)
	}
	server.SetLoops(LeadsBack(ctx, c, u.Name, address))
	return c.Close()
}

// probeService is probeAt for a service of the pool's server with this IMAP address.
func (p *Proxy) probeService(ctx context.Context, u *config.Upstream, name health.Service, address string) error {
	protocol := protocolOf(name)
	service, err := serviceOf(u, protocol)
	removed := err != nil
	elsewhere := service.host != ""
	if removed || elsewhere {
		return nil // since a reload, the service is not on this server
	}
	server, err := service.at(poolServer(address))
	if err != nil {
		return err
	}
	return p.probeAt(ctx, u, protocol, server)
}

// probeAt waits for the first byte from a passthrough service, or for the answer to LHLO.
func (p *Proxy) probeAt(ctx context.Context, u *config.Upstream, protocol string, server Server) error {
	socket, host, err := p.dial(server.Address, timeouts(u))(ctx)
	if err != nil {
		return err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.SetDeadline(time.Now()) })()
	if slices.Contains(u.SendProxy, configNames[protocol]) {
		if err := clientconn.WriteProxyHeader(socket, netip.Addr{}); err != nil {
			return err
		}
	}
	config, err := p.tlsConfig(server, u.CAFile)
	if err != nil {
		return err
	}
	if config != nil {
		config.ServerName = cmp.Or(config.ServerName, host)
	}
	if protocol == protocolLMTP {
		return p.probeLMTP(socket, config)
	}
	var from io.Reader = socket
	if server.Security == imapclient.TLS {
		from = tls.Client(socket, config)
	}
	_, err = from.Read(make([]byte, 1))
	return err
}

// probeLMTP goes as far as a delivery does before it names a sender. config may be nil.
func (p *Proxy) probeLMTP(socket net.Conn, config *tls.Config) error {
	text, err := greetLMTP(socket, config, p.hostname())
	if err == nil {
		text.Send("QUIT") // the result is known
	}
	return err
}

// hostname returns the name with which probes greet.
func (p *Proxy) hostname() string {
	hostname := p.o.Config().Server.Hostname
	if hostname == "" {
		hostname, _ = os.Hostname()
	}
	return cmp.Or(hostname, "localhost")
}

// protocolOf is the reverse of healthServices.
func protocolOf(service health.Service) string {
	for protocol, s := range healthServices {
		if s == service {
			return protocol
		}
	}
	return ""
}
