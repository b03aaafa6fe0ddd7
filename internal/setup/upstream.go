package setup

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/auth/passwordprobe"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/courier"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/setup/upstreamcheck"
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
	p.Upstream.CAFile = filepath.Join(p.Data, pinnedFile)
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
				"Move the backend to another port, or choose other ports with --listen-imap and --listen-imaps", address)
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
	if cert := findUnknownCertificate(&p.Upstream, err, p.roots); cert != nil && p.CAFile == "" {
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
		return fmt.Errorf("%s\nNothing was changed", p.explain(imapclient.ErrLoginDisabled))
	}
	p.IsDovecot = c.IsDovecot()
	p.isCourier = courier.IsGreeting(c.Greeting())
	p.backendIP = hostport.Host(c.Remote().String())
	p.Source = hostport.Host(c.Local().String())
	if lost := upstreamcheck.LostMechanisms(&p.Upstream, c.Caps()); lost != "" {
		p.warnf("%s", lost)
	}
	c.Close() // a server may limit its connections
	p.tryWrongPassword(ctx)
	return p.reportf("%s answers: %s", p.Upstream.HostPort(), display.Printable(c.Greeting()))
}

// tryWrongPassword warns of a backend that trusts this node. The setup knows no user, so it makes one up.
func (p *proxySetup) tryWrongPassword(ctx context.Context) {
	d, err := p.dialer()
	if err != nil {
		return
	}
	wrong := proxy.WrongLogin{User: passwordprobe.Name("")}
	err = wrong.Try(ctx, &p.Upstream, d)
	if err == nil {
		p.warnf("the backend accepts a made-up user with a wrong password, so anybody could log in through Starling: " +
			"let it check passwords, or add a lookup (docs/guides/user-lookup.md)")
	}
}

func (p *proxySetup) dial(ctx context.Context) (*imapclient.Conn, error) {
	d, err := p.dialer()
	if err != nil {
		return nil, err
	}
	return d.Dial(ctx)
}

func (p *proxySetup) dialer() (*imapclient.Dialer, error) {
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
	return d, nil
}

// explain describes a failed connection, with the flags that may help.
func (p *proxySetup) explain(err error) string {
	return display.Printable(upstreamcheck.Explain(&p.Upstream, err, upstreamcheck.FlagNames))
}

// pin makes the proxy trust this certificate, if the administrator has confirmed its fingerprint.
func (p *proxySetup) pin(cert *unknownCertificate) error {
	pinned, _ := os.ReadFile(filepath.Join(p.Data, pinnedFile)) // there is none before the first run
	switch {
	case p.Fingerprint != "":
		if !cert.hasFingerprint(p.Fingerprint) {
			return fmt.Errorf("the certificate of %s has the fingerprint %s, not that of --upstream-fingerprint\nNothing was changed",
				p.Upstream.HostPort(), cert.fingerprint())
		}
	case bytes.Equal(pinned, cert.asPEM()):
	case p.env.Confirm != nil:
		if err := p.env.Confirm(cert.question()); err != nil {
			return err
		}
	default:
		return errors.New(cert.description() + "Then add --upstream-fingerprint FINGERPRINT. For a private CA, " +
			"add --upstream-ca FILE instead.\nNothing was changed")
	}
	roots := x509.NewCertPool()
	roots.AddCert(cert.Certificate)
	p.trust(roots, cert.asPEM())
	p.Upstream.ServerName = cert.serverName()
	return nil
}
