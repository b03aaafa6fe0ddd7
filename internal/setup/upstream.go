package setup

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/base/cafile"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/hostport"
	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/diagnosis/upstreamcheck"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// planUpstream checks the flags for the backend.
func (p *proxySetup) planUpstream() error {
	u := &p.Upstream
	if u.TLS == "" {
		u.TLS = config.UpstreamImplicit
		if hostport.Port(u.Address) == "143" {
			u.TLS = config.UpstreamStartTLS
		}
	}
	if p.Fingerprint != "" && u.TLS == config.UpstreamNone {
		return errors.New("--upstream-fingerprint is only for connections with TLS")
	}
	if p.CAFile != "" {
		roots, err := cafile.Load(p.CAFile)
		if err != nil {
			return fmt.Errorf("--upstream-ca: %w", err)
		}
		text, err := textfile.Read(p.CAFile)
		if err != nil {
			return fmt.Errorf("--upstream-ca: %w", err)
		}
		p.trust(roots, []byte(text))
	}
	if _, err := p.parse(); err != nil {
		return err
	}
	return p.checkLoop()
}

// trust makes these certificates the only CAs of the backend.
func (p *proxySetup) trust(roots *x509.CertPool, asPEM []byte) {
	p.roots = roots
	p.Upstream.CAFile = filepath.Join(p.Data, "upstream-ca.pem")
	p.files = append(p.files, setupFile{p.Upstream.CAFile, asPEM})
}

// checkLoop returns an error if the proxy would connect to itself.
func (p *proxySetup) checkLoop() error {
	address := p.Upstream.HostPort()
	host := strings.ToLower(p.Upstream.Host())
	if host == "localhost" {
		host = "127.0.0.1"
	}
	for _, listener := range []string{p.ListenIMAP, p.ListenIMAPS} {
		bound, port, _ := net.SplitHostPort(listener) // parse has checked it
		if port != hostport.Port(address) {
			continue
		}
		if host == p.Host {
			return fmt.Errorf("%s is the name of both the proxy and the backend, so the proxy would connect to itself\n"+
				"Give --upstream another name or the IP address of the server, with --upstream-name %[1]s", host)
		}
		everywhere := bound == "" || net.ParseIP(bound).IsUnspecified()
		if bound == host || everywhere && isLocalAddress(host) {
			return fmt.Errorf("the proxy would listen at %s, which is the address of the backend\n"+
				"Move the backend to another port, or choose other ports by --listen-imap and --listen-imaps", address)
		}
	}
	return nil
}

// isLocalAddress reports whether host is an IP address of this machine.
func isLocalAddress(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return false
	}
	if ip.IsLoopback() {
		return true
	}
	own, _ := net.InterfaceAddrs() // none after an error
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip.AsSlice())
	})
}

// checkServer connects to the backend as the proxy will. If no trusted CA has signed the server's
// certificate, the administrator may accept this certificate by its fingerprint.
func (p *proxySetup) checkServer(ctx context.Context) error {
	if p.NoCheck {
		return nil
	}
	if p.Fingerprint != "" {
		p.roots = x509.NewCertPool() // no CA can replace the fingerprint
	}
	c, err := p.dial(ctx)
	if cert := p.untrustedCertificate(err); cert != nil {
		if err := p.pin(cert); err != nil {
			return err
		}
		c, err = p.dial(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s\nNothing was changed", p.explain(err))
	}
	defer c.Close()
	if c.TLS() == nil && c.Caps().Has(imap.CapLoginDisabled) {
		return fmt.Errorf("%s\nNothing was changed", p.explain(conn.ErrLoginDisabled))
	}
	p.IsDovecot = c.IsDovecot()
	p.Source = hostport.Host(c.Local().String())
	return p.reportf("%s answers: %s", p.Upstream.HostPort(), display.Printable(c.Greeting()))
}

func (p *proxySetup) dial(ctx context.Context) (*conn.Conn, error) {
	c, err := p.parse()
	if err != nil {
		return nil, err
	}
	u := &c.Upstreams[0]
	u.CAFile = "" // it is not written yet
	// A server that waits for TLS never greets. The administrator should not wait a minute for this.
	u.ResponseTimeout = u.DialTimeout
	d, err := proxy.Dialer(u)
	if err != nil {
		return nil, err
	}
	d.Roots = func() *x509.CertPool { return p.roots }
	return d.Dial(ctx)
}

// explain describes a failed connection, with the flags that may help.
func (p *proxySetup) explain(err error) string {
	return display.Printable(upstreamcheck.Explain(&p.Upstream, err, upstreamcheck.FlagNames))
}

// untrustedCertificate returns the server's certificate if the handshake has failed, no trusted CA
// has signed the certificate, and the administrator has named no CA. The error alone does not tell:
// it reports a wrong name first.
func (p *proxySetup) untrustedCertificate(handshake error) *x509.Certificate {
	failure, ok := errors.AsType[*tls.CertificateVerificationError](handshake)
	if !ok || p.CAFile != "" {
		return nil
	}
	chain := failure.UnverifiedCertificates
	options := x509.VerifyOptions{Roots: p.roots, Intermediates: x509.NewCertPool()}
	for _, cert := range chain[1:] {
		options.Intermediates.AddCert(cert)
	}
	_, err := chain[0].Verify(options)
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); !unknown {
		return nil
	}
	return chain[0]
}

// pin makes the proxy trust this certificate, if the administrator has confirmed its fingerprint.
func (p *proxySetup) pin(cert *x509.Certificate) error {
	sum := sha256.Sum256(cert.Raw)
	fingerprint := strings.ReplaceAll(fmt.Sprintf("% X", sum), " ", ":")
	found := fmt.Sprintf("the certificate of %s has the issuer %q, which is not a trusted CA. Its SHA-256 fingerprint is\n\n    %s\n\n"+
		"Compare it on the server: openssl x509 -noout -fingerprint -sha256 -in FILE\n",
		p.Upstream.HostPort(), cert.Issuer.String(), fingerprint)
	switch {
	case p.Fingerprint != "":
		if !strings.EqualFold(strings.ReplaceAll(p.Fingerprint, ":", ""), fmt.Sprintf("%x", sum)) {
			return fmt.Errorf("the certificate of %s has the fingerprint %s, not that of --upstream-fingerprint\nNothing was changed",
				p.Upstream.HostPort(), fingerprint)
		}
	case p.env.Confirm != nil:
		if err := p.env.Confirm("Warning: " + found + "Trust this certificate, until the server gets another one?"); err != nil {
			return err
		}
	default:
		return errors.New(found + "Then add --upstream-fingerprint FINGERPRINT. For a private CA, " +
			"add --upstream-ca FILE instead.\nNothing was changed")
	}
	roots := x509.NewCertPool()
	roots.AddCert(cert)
	p.trust(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}))

	// The certificate itself now identifies the server, so any of its names will do.
	wrongName := cert.VerifyHostname(p.Upstream.Host()) != nil
	if p.Upstream.ServerName == "" && wrongName && len(cert.DNSNames) > 0 {
		p.Upstream.ServerName = cert.DNSNames[0]
	}
	return nil
}
