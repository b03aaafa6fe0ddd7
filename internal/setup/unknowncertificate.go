package setup

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/config"
)

// pinnedFile is the name of the file, in the data directory, with the backend's CA or certificate.
const pinnedFile = "upstream-ca.pem"

// An unknownCertificate is a backend's certificate that no trusted CA has signed.
type unknownCertificate struct {
	*x509.Certificate
	backend *config.Upstream
}

// findUnknownCertificate returns the certificate because of which a handshake has failed, or nil if there is
// another cause. The error alone does not tell: it reports a wrong name first. roots may be nil.
func findUnknownCertificate(backend *config.Upstream, handshake error, roots *x509.CertPool) *unknownCertificate {
	failure, ok := errors.AsType[*tls.CertificateVerificationError](handshake)
	if !ok {
		return nil
	}
	chain := failure.UnverifiedCertificates
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, cert := range chain[1:] {
		options.Intermediates.AddCert(cert)
	}
	_, err := chain[0].Verify(options)
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); !unknown {
		return nil
	}
	return &unknownCertificate{chain[0], backend}
}

// fingerprint returns the SHA-256 digest as OpenSSL prints it.
func (c *unknownCertificate) fingerprint() string {
	return strings.ReplaceAll(fmt.Sprintf("% X", sha256.Sum256(c.Raw)), " ", ":")
}

// hasFingerprint accepts both letter cases, with or without colons.
func (c *unknownCertificate) hasFingerprint(text string) bool {
	return strings.EqualFold(strings.ReplaceAll(text, ":", ""), strings.ReplaceAll(c.fingerprint(), ":", ""))
}

func (c *unknownCertificate) description() string {
	return fmt.Sprintf("the certificate of %s has the issuer %q, which is not a trusted CA. Its SHA-256 fingerprint is\n\n    %s\n\n"+
		"Compare it with the output of this command on the backend: openssl x509 -noout -fingerprint -sha256 -in FILE\n",
		c.backend.HostPort(), c.Issuer.String(), c.fingerprint())
}

func (c *unknownCertificate) question() string {
	return "Warning: " + c.description() + "Trust this certificate?"
}

func (c *unknownCertificate) asPEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
}

// serverName returns the value of server_name with which the trusted certificate is accepted. The
// certificate itself then identifies the backend, so any of its names will do.
func (c *unknownCertificate) serverName() string {
	wrongName := c.VerifyHostname(c.backend.Host()) != nil
	if c.backend.ServerName == "" && wrongName && len(c.DNSNames) > 0 {
		return c.DNSNames[0]
	}
	return c.backend.ServerName
}
