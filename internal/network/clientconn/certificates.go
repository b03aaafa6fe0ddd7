package clientconn

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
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
	pairs      []KeyPair // the files that Reload reads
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

// LoadCertificates reads the files of pairs. Clients get the first certificate if they request no
// name, or a name that no certificate covers.
//
// Deprecated: Use NewCertificates, with which a faulty pair need not affect the others.
func LoadCertificates(pairs ...KeyPair) (*Certificates, error) {
	if len(pairs) == 0 {
		return nil, errors.New("stream: no certificate files were given")
	}
	c := &Certificates{pairs: slices.Clone(pairs), suites: suites, minVersion: tls.VersionTLS12}
	if err := c.Reload(); err != nil {
		return nil, err
	}
	return c, nil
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
	c.pairs = nil
	c.loaded = slices.Clone(pairs)
}

// SetPairs replaces the files that the next Reload reads. There must be at least one pair. It must not
// run at the same time as Reload.
//
// Deprecated: Use SetLoaded.
func (c *Certificates) SetPairs(pairs ...KeyPair) { c.pairs = slices.Clone(pairs) }

// SetMinVersion sets the lowest TLS version, such as tls.VersionTLS13, from the next Reload on. It must
// not run at the same time as Reload.
func (c *Certificates) SetMinVersion(version uint16) { c.minVersion = version }

// Reload reads the files again. Later handshakes use the new certificates. If one of them is
// faulty, all stay as they are. For the authorities of clients see AllowClients. The error names
// all faulty files.
func (c *Certificates) Reload() error {
	var loaded []LoadedPair
	var faults []error
	for _, p := range c.pairs {
		cert, err := tls.LoadX509KeyPair(p.Cert, p.Key)
		if err != nil {
			faults = append(faults, fmt.Errorf("certificate %s, key %s: %w", p.Cert, p.Key, err))
			continue
		}
		loaded = append(loaded, LoadedPair{KeyPair: p, Certificate: cert})
	}
	if len(faults) == 0 && len(loaded) > 0 {
		c.loaded = loaded
	}
	if err := c.reloadClients(); err != nil {
		faults = append(faults, fmt.Errorf("certificate authorities of clients: %w", err))
	}
	c.publish()
	return errors.Join(faults...)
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
