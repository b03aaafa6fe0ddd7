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
	"sync"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/proxy/deadaddresses"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// A Server is the service of one protocol on a user's server.
type Server struct {
	Address  string // host:port, or several of them with spaces: the first one that answers is used
	Security imapclient.Security
	// AnyCertificate means that the certificate is not verified. Otherwise it must have the name
	// CertificateName or, if that is empty, the host of the address.
	AnyCertificate  bool
	CertificateName string
}

// A service is the configuration of one protocol in a backend.
type service struct {
	upstream *config.Upstream
	host     string // empty: the user's server
	port     string // empty for IMAP, whose port belongs to the server's address
	startTLS bool   // whatever the backend's tls says
	lmtp     bool
}

func (s service) isIMAP() bool { return s.port == "" }

// configNames has the names of the passthrough protocols in the configuration.
var configNames = map[string]string{
	auth.ProtocolPOP3:  config.ProtocolPOP3,
	auth.ProtocolSieve: config.ProtocolManageSieve,
	auth.ProtocolSMTP:  config.ProtocolSubmission,
}

var errNoService = errors.New("this service is not configured for the user (docs/guides/protocols.md)")

// serviceOf returns the service of a backend for a protocol.
func serviceOf(u *config.Upstream, protocol string) (s service, err error) {
	s = service{upstream: u, lmtp: protocol == protocolLMTP}
	var address string
	name, passthrough := configNames[protocol]
	switch {
	case passthrough:
		address = u.Service(name)
	case s.lmtp:
		address = u.LMTP
	default:
		return s, nil // IMAP
	}
	if isSocket(address) {
		s.host, s.port, _ = strings.Cut(address, ":") // like a separate host, it serves all users
		return s, nil
	}
	address, s.startTLS = strings.CutPrefix(address, config.StartTLSPrefix)
	s.host, s.port, err = net.SplitHostPort(address)
	if err != nil {
		return s, errNoService
	}
	return s, nil
}

// socketPrefix begins the address of a Unix socket. Only LMTP can have one.
const socketPrefix = "unix:"

func isSocket(address string) bool { return strings.HasPrefix(address, socketPrefix+"/") }

// poolServer describes a server of a pool as a lookup would.
func poolServer(address string) (found source.Location) {
	found.SetHost(address)
	return found
}

// at returns the service on the server that a lookup has found. The settings of the backend apply where
// the lookup names none.
func (s service) at(found source.Location) (Server, error) {
	u := s.upstream
	if address := s.host + ":" + s.port; isSocket(address) {
		return Server{Address: address, Security: imapclient.Plain}, nil
	}
	if s.host != "" {
		found = source.Location{Host: s.host}
	}
	server, err := imapServer(u, found)
	if err != nil {
		return Server{}, err
	}
	if s.host == "" {
		server.CertificateName = u.ServerName
	}
	if port := s.portAt(found); port != "" {
		server.Address = withPort(server.Address, port)
	}
	if !s.isIMAP() {
		server.Security = s.securityAt(server, found)
	}
	sendsPasswords := !s.lmtp
	if server.Security == imapclient.Plain && sendsPasswords && !u.Plaintext && !loopback(server.Address) {
		const format = "passwords would be sent to %s in clear text; this needs plaintext = true in the [[upstream]]"
		return server, fmt.Errorf(format, server.Address)
	}
	// A space from a lookup would turn the address into a list.
	if server.Address == "" || strings.ContainsAny(found.Host+found.Port, " \t") {
		return server, fmt.Errorf("host %q and port %q are no address", found.Host, found.Port)
	}
	return server, nil
}

// imapServer returns the IMAP service on the host that a lookup has found, at its default port.
func imapServer(u *config.Upstream, found source.Location) (Server, error) {
	if found.Host == "" && u.Address == "" {
		return Server{}, fmt.Errorf("source %s: it names no server for this user, and the [[upstream]] has no address", u.Lookup)
	}
	single := *u // a backend knows its default port, which depends on tls
	single.Servers = nil
	single.TLS = cmp.Or(found.TLS, u.TLS)
	if found.Host != "" {
		single.Address = strings.Trim(found.Host, "[]")
	}
	return Server{Address: single.HostPort(), Security: security(&single), AnyCertificate: found.AnyCertificate}, nil
}

// portAt returns the port of the service, or "" for the default port of IMAP. The port of a lookup is
// that of IMAP, unless the lookup answers for each protocol.
func (s service) portAt(found source.Location) string {
	forThisService := s.isIMAP() || found.PortForProtocol
	if found.Port != "" && forThisService {
		return found.Port
	}
	return s.port
}

// securityAt returns the protection of a service other than IMAP. server has the address of the
// service, and the protection of IMAP. TLS from the first byte there says nothing about other ports.
func (s service) securityAt(server Server, found source.Location) imapclient.Security {
	switch {
	case found.PortForProtocol && found.TLS == config.UpstreamImplicit:
		return imapclient.TLS
	case s.startTLS:
		return imapclient.StartTLS
	case config.BeginsWithTLS(server.Address):
		return imapclient.TLS
	case server.Security == imapclient.Plain:
		return imapclient.Plain
	}
	return imapclient.StartTLS
}

// localServer returns the service of a protocol for local users.
func localServer(c *config.Config, protocol string) (Server, error) {
	address, startTLS := strings.CutPrefix(c.Proxy.Service(configNames[protocol]), config.StartTLSPrefix)
	s := Server{Address: address, Security: imapclient.Plain}
	switch {
	case address == "":
		return s, errNoService
	case config.BeginsWithTLS(address) && !startTLS:
		s.Security = imapclient.TLS
	case startTLS, !loopback(address): // local users' passwords leave this machine only with TLS
		s.Security = imapclient.StartTLS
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
		ip, _ := netip.ParseAddr(host) // for a name it is the zero Addr, which is no loopback address
		if host != "localhost" && !ip.IsLoopback() {
			return false
		}
	}
	return true
}

// security returns the protection of IMAP connections to a backend.
func security(u *config.Upstream) imapclient.Security {
	switch u.TLS {
	case config.UpstreamStartTLS:
		return imapclient.StartTLS
	case config.UpstreamNone:
		return imapclient.Plain
	}
	return imapclient.TLS
}

// tlsConfig returns the configuration for TLS to a server, or nil for none.
func (p *Proxy) tlsConfig(s Server, caFile string) (*tls.Config, error) {
	if s.Security == imapclient.Plain {
		return nil, nil
	}
	roots, err := p.shared.rootsOf(caFile)
	if err != nil {
		return nil, err
	}
	return &tls.Config{RootCAs: roots(), ServerName: s.CertificateName, InsecureSkipVerify: s.AnyCertificate}, nil
}

// dial returns the function that connects to the first of the addresses that answers.
func (p *Proxy) dial(addresses string, timeouts imapclient.Timeouts) dialFunc {
	if isSocket(addresses) {
		return func(ctx context.Context) (net.Conn, string, error) {
			dialer := net.Dialer{Timeout: timeouts.Dial}
			nc, err := dialer.DialContext(ctx, "unix", strings.TrimPrefix(addresses, socketPrefix))
			return nc, "", err
		}
	}
	d := &imapclient.Dialer{Addr: addresses, Timeouts: timeouts, Check: notOwn(p.o.Config()), Addresses: &p.shared.addresses}
	return d.DialTCP
}

// dialState is shared by the connections to backends. The zero value is empty.
type dialState struct {
	addresses deadaddresses.Addresses

	mu    sync.Mutex
	roots map[string]func() *x509.CertPool // by ca_file: the result of cafile.Watch
}

// DeadAddresses returns the addresses of a server that accept no connections, although another one does.
func (p *Proxy) DeadAddresses(server string) []string { return p.shared.addresses.Dead(server) }

// ResolverFailure returns the reason why a server is reached at its last known addresses, or nil.
func (p *Proxy) ResolverFailure(server string) error {
	return p.shared.addresses.ResolverFailure(server)
}

// rootsOf returns a function for the current CAs in a file.
func (s *dialState) rootsOf(caFile string) (func() *x509.CertPool, error) {
	s.mu.Lock()
	roots := s.roots[caFile]
	s.mu.Unlock()
	if roots != nil {
		return roots, nil
	}
	roots, err := cafile.Watch(caFile)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.roots == nil {
		s.roots = map[string]func() *x509.CertPool{}
	}
	s.roots[caFile] = roots
	return roots, nil
}

// notOwn returns a function that refuses connections to the node's own listeners. A lookup may name the
// address that users know, which leads here.
func notOwn(c *config.Config) func(net.Conn) error {
	return func(nc net.Conn) error {
		local, _ := nc.LocalAddr().(*net.TCPAddr)
		remote, _ := nc.RemoteAddr().(*net.TCPAddr)
		if local == nil || remote == nil {
			return nil
		}
		sameMachine := local.IP.Equal(remote.IP) || remote.IP.IsLoopback()
		if !sameMachine {
			return nil
		}
		for i := range c.Listen {
			if accepts(c.Listen[i].Address, local, remote) {
				return fmt.Errorf("%s is %w", remote, errOwn)
			}
		}
		return nil
	}
}

// accepts reports whether a listener with this address gets a connection within the machine.
func accepts(listener string, from, to *net.TCPAddr) bool {
	host, port, err := net.SplitHostPort(listener)
	if err != nil || port != strconv.Itoa(to.Port) {
		return false
	}
	switch host {
	case "":
		return true
	case "localhost":
		// Other loopback addresses, such as 127.0.0.2, are reached from 127.0.0.1.
		return to.IP.IsLoopback() && from.IP.Equal(to.IP)
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && (ip.IsUnspecified() || to.IP.Equal(ip.AsSlice()))
}
