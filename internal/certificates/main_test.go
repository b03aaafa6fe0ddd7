package certificates

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/config"
)

// systemCA is the only CA that the system trusts in these tests.
var systemCA *issued

func TestMain(m *testing.M) {
	systemCA = sign(caTemplate("root"), nil)
	dir, err := os.MkdirTemp("", "roots")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, "root.pem")
	err = errors.Join(os.WriteFile(file, []byte(systemCA.chain), 0o600), os.Setenv("SSL_CERT_FILE", file), os.Setenv("SSL_CERT_DIR", dir))
	if err != nil {
		panic(err)
	}
	m.Run()
}

const (
	day  = 24 * time.Hour
	year = 365 * day
)

type issued struct {
	leaf       *x509.Certificate
	private    ed25519.PrivateKey
	chain, key string // in PEM
}

func caTemplate(name string) *x509.Certificate {
	template := serverTemplate(name, year)
	template.IsCA = true
	template.BasicConstraintsValid = true
	return template
}

func serverTemplate(commonName string, life time.Duration, names ...string) *x509.Certificate {
	return &x509.Certificate{Subject: pkix.Name{CommonName: commonName}, DNSNames: names, NotAfter: time.Now().Add(life)}
}

// sign issues a certificate. Without a CA, it is self-signed.
func sign(template *x509.Certificate, ca *issued) *issued {
	public, private, keyErr := ed25519.GenerateKey(nil)
	if ca == nil {
		ca = &issued{leaf: template, private: private}
	}
	cert, certErr := x509.CreateCertificate(rand.Reader, template, ca.leaf, public, ca.private)
	key, encodingErr := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(keyErr, certErr, encodingErr); err != nil {
		panic(err)
	}
	return &issued{
		leaf:    template,
		private: private,
		chain:   string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})) + ca.chain,
		key:     string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})),
	}
}

// A testDir is a directory for certificates.
type testDir struct {
	t   *testing.T
	dir string
}

func newTestDir(t *testing.T) *testDir { return &testDir{t, t.TempDir()} }

func (s *testDir) path(name string) string { return filepath.Join(s.dir, name) }

func (s *testDir) write(name, content string) { write(s.t, s.path(name), content) }

func write(t *testing.T, path, content string) {
	t.Helper()
	err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600))
	if err != nil {
		t.Fatal(err)
	}
}

func (s *testDir) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *testDir) fails(err error, text string) {
	s.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		s.t.Errorf("error %v, want %q", err, text)
	}
}

// issue writes a self-signed pair into a directory, which is also the certificate's common name.
func (s *testDir) issue(dir string, life time.Duration, names ...string) config.Certificate {
	return s.issueBy(nil, dir, life, names...)
}

func (s *testDir) issueBy(ca *issued, dir string, life time.Duration, names ...string) config.Certificate {
	pair := sign(serverTemplate(dir, life, names...), ca)
	s.write(dir+"/cert.pem", pair.chain)
	s.write(dir+"/key.pem", pair.key)
	return s.pairIn(dir)
}

func (s *testDir) load(c *config.Config) *Set {
	s.t.Helper()
	set, err := Load(c)
	s.must(err)
	return set
}

func withPairs(pairs ...config.Certificate) *config.Config {
	c := config.Default()
	c.TLS.Certificates = pairs
	return c
}

func (s *testDir) pairIn(dir string) config.Certificate {
	return config.Certificate{Cert: s.path(dir + "/cert.pem"), Key: s.path(dir + "/key.pem")}
}

// wantChoices checks the directory of the certificate that clients get for each name.
func (s *testDir) wantChoices(set *Set, want map[string]string) {
	s.t.Helper()
	for name, dir := range want {
		hello := &tls.ClientHelloInfo{
			ServerName:        name,
			SupportedVersions: []uint16{tls.VersionTLS13},
			SignatureSchemes:  []tls.SignatureScheme{tls.Ed25519},
		}
		c, err := set.Config().GetConfigForClient(hello)
		s.must(err)
		cert, err := c.GetCertificate(hello)
		s.must(err)
		if got := cert.Leaf.Subject.CommonName; got != dir {
			s.t.Errorf("%s gets the certificate in %s, want %s", name, got, dir)
		}
	}
}

// selfSigned creates a certificate with an RSA key.
func (s *testDir) selfSigned(name string) config.Certificate {
	pair := config.Certificate{Cert: s.path(name + ".crt"), Key: s.path(name + ".key")}
	s.must(SelfSigned(pair.Cert, pair.Key))
	return pair
}
