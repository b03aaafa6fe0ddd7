package clientconn

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// A KeyPair names the PEM files of a certificate chain and its private key. They may be the same
// file.
type KeyPair struct {
	Cert string
	Key  string
}

// A LoadedPair is a KeyPair whose files have been read.
type LoadedPair struct {
	KeyPair
	Certificate tls.Certificate // with its Leaf
	// Unordered pairs come after all others. Among them, valid certificates take precedence, then
	// trusted ones, and then exact names.
	Unordered bool
	// Trusted reports whether clients trust the issuer; nil means no. Handshakes call it concurrently, if
	// several pairs have the requested name.
	Trusted func() bool
}

// Certificates are the server's certificates. A client gets the one for the name that it requests
// (SNI). The files can be read again while connections use the certificates.
type Certificates struct {
	loaded     []LoadedPair
	suites     []uint16 // cipher suites of TLS 1.2
	minVersion uint16
	current    atomic.Pointer[loadedConfig]
	shown      atomic.Pointer[[]*x509.Certificate]

	clientFiles [2]string // see AllowClients
	clients     atomic.Pointer[clientAuthorities]
}

// A loadedConfig is the result of a Reload.
type loadedConfig struct {
	*tls.Config
	pairs []LoadedPair
}

// NewCertificates serves at least one pair. Clients get the first if they request no name, or a name
// that no certificate covers.
func NewCertificates(pairs ...LoadedPair) *Certificates {
	c := &Certificates{suites: suites, minVersion: tls.VersionTLS12}
	c.SetLoaded(pairs...)
	c.publish()
	return c
}

// SetLoaded replaces the pairs from the next Reload on. It must not run at the same time as Reload.
func (c *Certificates) SetLoaded(pairs ...LoadedPair) {
	c.loaded = slices.Clone(pairs)
}

// SetMinVersion sets the lowest TLS version, such as tls.VersionTLS13, from the next Reload on. It must
// not run at the same time as Reload.
func (c *Certificates) SetMinVersion(version uint16) { c.minVersion = version }

// Reload reads the authorities of clients again (see AllowClients), and applies them, the pairs of SetLoaded
// and all settings to later handshakes.
func (c *Certificates) Reload() error {
	err := c.reloadClients()
	c.publish()
	if err != nil {
		return fmt.Errorf("certificate authorities of clients: %w", err)
	}
	return nil
}

// publish applies the loaded certificates and all settings to later handshakes.
func (c *Certificates) publish() {
	config := &tls.Config{
		MinVersion:     c.minVersion,
		CipherSuites:   c.suites,
		GetCertificate: newNameIndex(c.loaded).choose,
	}
	for _, p := range c.loaded { // for clients that request no name
		config.Certificates = append(config.Certificates, p.Certificate)
	}
	if clients := c.clients.Load(); clients != nil {
		config.ClientAuth, config.ClientCAs = tls.RequestClientCert, clients.pool
	}
	c.note(config.Certificates)
	c.current.Store(&loadedConfig{Config: config, pairs: c.loaded})
}

// note updates the list that Shown returns.
func (c *Certificates) note(certificates []tls.Certificate) {
	var list []*x509.Certificate
	listed := make(map[string]bool)
	add := func(leaf *x509.Certificate) {
		if !listed[string(leaf.Raw)] {
			listed[string(leaf.Raw)] = true
			list = append(list, leaf)
		}
	}
	for _, leaf := range c.Shown() {
		if time.Now().Before(leaf.NotAfter) {
			add(leaf)
		}
	}
	for _, cert := range certificates {
		add(cert.Leaf)
	}
	c.shown.Store(&list)
}

// Shown returns all certificates that clients may have got, without their chains. Those from before
// a Reload are included until they expire, because a client that resumes a session does not get the
// new one.
func (c *Certificates) Shown() []*x509.Certificate {
	if list := c.shown.Load(); list != nil {
		return *list
	}
	return nil
}

// Config returns a configuration for StartTLS that always uses the certificates of the latest
// Reload. By default it accepts TLS 1.2 and later. Session tickets stay valid after a Reload.
func (c *Certificates) Config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			return c.current.Load().Config, nil
		},
	}
}

// ConfigWithoutClientAuth is like Config, but asks clients for no certificate.
func (c *Certificates) ConfigWithoutClientAuth() *tls.Config {
	config := c.Config()
	config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		present := c.current.Load().Config.Clone()
		present.ClientAuth = tls.NoClientCert
		present.ClientCAs = nil
		return present, nil
	}
	return config
}
