package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/auth/source"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/cafile"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A Server is the service of one protocol on a user's server.
type Server struct {
	Address  string // host:port, or several of them with spaces: the first one that answers is used
	Security conn.Security
	// AnyCertificate means that the certificate is not verified. Otherwise it must have the name
	// CertificateName or, if that is empty, the host of the address.
	AnyCertificate  bool
	CertificateName string
}

// A service is the configuration of one protocol in an upstream.
type service struct {
	upstream *config.Upstream
	host     string // empty: the user's server
	port     string // empty for IMAP, whose port belongs to the server's address
	startTLS bool   // whatever the upstream's tls says
	lmtp     bool
}

// configNames has the names of the relayed protocols in the configuration.
var configNames = map[string]string{auth.ProtocolPOP3: config.ProtocolPOP3, auth.ProtocolSieve: config.ProtocolManageSieve, auth.ProtocolSMTP: config.ProtocolSubmission}

var errNoService = errors.New("this service is not configured for the user (docs/guides/protocols.md)")

// serviceOf returns the service of an upstream for a protocol.
func serviceOf(u *config.Upstream, protocol string) (s service, err error) {
	s = service{upstream: u, lmtp: protocol == protocolLMTP}
	address := u.LMTP
	if name, relayed := configNames[protocol]; relayed {
		address = u.Service(name)
	} else if !s.lmtp {
		return s, nil
	}
	address, s.startTLS = strings.CutPrefix(address, config.StartTLSPrefix)
	if s.host, s.port, err = net.SplitHostPort(address); err != nil {
		return s, errNoService
	}
	return s, nil
}

// poolServer describes a server of a pool as a lookup would.
func poolServer(address string) (found source.Location) {
	found.SetHost(address)
	return found
}

// at returns the service on the server that a lookup has found. The settings of the upstream apply where
// the lookup names none.
func (s service) at(found source.Location) (Server, error) {
	u := s.upstream
	if s.host != "" {
		found = source.Location{Place: auth.Place{Host: s.host}}
	}
	at := *u // for the default ports, which depend on tls
	at.TLS, at.Servers = cmp.Or(found.TLS, u.TLS), nil
	if found.Host != "" {
		at.Address = strings.Trim(found.Host, "[]")
	} else if u.Address == "" {
		return Server{}, fmt.Errorf("source %s: it names no server for this user, and the upstream has no address", u.Lookup)
	}
	server := Server{Address: at.HostPort(), Security: security(&at), AnyCertificate: found.AnyCertificate}
	if s.host == "" {
		server.CertificateName = u.ServerName
	}
	port := s.port
	if found.Port != "" && (port == "" || found.PortForProtocol) {
		port = found.Port
	}
	if port != "" {
		server.Address = withPort(server.Address, port)
	}
	if s.port != "" { // TLS from the first byte for IMAP says nothing about the other ports
		if config.BeginsWithTLS(server.Address) && !s.startTLS || found.PortForProtocol && found.TLS == config.UpstreamImplicit {
			server.Security = conn.TLS
		} else if s.startTLS || server.Security == conn.TLS {
			server.Security = conn.StartTLS
		}
	}
	if server.Security == conn.Plain && !s.lmtp && !u.Plaintext && !loopback(server.Address) {
		return server, fmt.Errorf("passwords would be sent to %s in clear text; this needs plaintext = true in the upstream", server.Address)
	}
	if server.Address == "" || strings.ContainsAny(found.Host+found.Port, " \t") {
		return server, fmt.Errorf("host %q and port %q are no address", found.Host, found.Port)
	}
	return server, nil
}

// localServer returns the service of a protocol for local users.
func localServer(c *config.Config, protocol string) (Server, error) {
	address, startTLS := strings.CutPrefix(c.Proxy.Service(configNames[protocol]), config.StartTLSPrefix)
	s := Server{Address: address, Security: conn.Plain}
	switch {
	case address == "":
		return s, errNoService
	case config.BeginsWithTLS(address) && !startTLS:
		s.Security = conn.TLS
	case startTLS, !loopback(address): // local users' passwords leave this machine only with TLS
		s.Security = conn.StartTLS
	}
	return s, nil
}

// withPort gives each of the addresses this port. It leaves out SRV records, which are only for IMAP.
func withPort(addresses, port string) string {
	var list []string
	for a := range strings.FieldsSeq(addresses) {
		if host, _, err := net.SplitHostPort(a); err == nil && host != "srv" {
			list = append(list, net.JoinHostPort(host, port))
		}
	}
	return strings.Join(list, " ")
}

// loopback reports whether all of the addresses are on this machine.
func loopback(addresses string) bool {
	for a := range strings.FieldsSeq(addresses) {
		host, _, _ := net.SplitHostPort(a)
		if ip, err := netip.ParseAddr(host); host != "localhost" && (err != nil || !ip.IsLoopback()) {
			return false
		}
	}
	return true
}

// security returns the protection of IMAP connections to an upstream.
func security(u *config.Upstream) conn.Security {
	switch u.TLS {
	case config.UpstreamStartTLS:
		return conn.StartTLS
	case config.UpstreamNone:
		return conn.Plain
	}
	return conn.TLS
}

// tlsConfig returns the configuration for TLS to a server, or nil for none.
func (p *Proxy) tlsConfig(s Server, caFile string) (*tls.Config, error) {
	if s.Security == conn.Plain {
		return nil, nil
	}
	roots, ok := p.roots.Load(caFile)
	if !ok {
		current, err := cafile.Watch(caFile)
		if err != nil {
			return nil, err
		}
		roots, _ = p.roots.LoadOrStore(caFile, current)
	}
	return &tls.Config{RootCAs: roots.(func() *x509.CertPool)(), ServerName: s.CertificateName, InsecureSkipVerify: s.AnyCertificate}, nil
}

// dial returns the function that connects to the first of the addresses that answers.
func (p *Proxy) dial(addresses string, timeouts conn.Timeouts) func(context.Context) (net.Conn, string, error) {
	d := &conn.Dialer{Addr: addresses, Timeouts: timeouts, Check: notOwn(p.o.Config())}
	if strings.Contains(addresses, " ") { // only the configuration has such lists, so there are few
		known, _ := p.dialers.LoadOrStore(fmt.Sprint(addresses, timeouts), d)
		d = known.(*conn.Dialer)
	}
	return d.DialTCP
}

// notOwn returns a function that refuses connections to the node's own listeners. A lookup may name the
// address that users know, which leads here.
func notOwn(c *config.Config) func(net.Conn) error {
	return func(nc net.Conn) error {
		local, _ := nc.LocalAddr().(*net.TCPAddr)
		remote, _ := nc.RemoteAddr().(*net.TCPAddr)
		if local == nil || remote == nil || !local.IP.Equal(remote.IP) && !remote.IP.IsLoopback() {
			return nil
		}
		for i := range c.Listen {
			host, port, err := net.SplitHostPort(c.Listen[i].Address)
			ip, notIP := netip.ParseAddr(host)
			here := host == "" || host == "localhost" && local.IP.Equal(remote.IP) || notIP == nil && (ip.IsUnspecified() || remote.IP.Equal(ip.AsSlice()))
			if err == nil && here && port == strconv.Itoa(remote.Port) {
				return fmt.Errorf("%s is this node itself", remote)
			}
		}
		return nil
	}
}
