package acme

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/starling-mail/starling/internal/base/atomicfile"
)

// placeholderLife is short, so that monitoring notices if no real certificate follows.
const placeholderLife = 24 * time.Hour

// Placeholder writes a self-signed certificate to the file, unless it exists. The server can start
// with it, and clients warn their users until the authority has issued a certificate. created
// reports whether the file is new.
func Placeholder(file string, domains []string) (created bool, err error) {
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	key, text, err := newKey()
	if err != nil {
		return false, err
	}
	now := time.Now()
	template := &x509.Certificate{
		NotBefore:   now.Add(-time.Hour),
		NotAfter:    now.Add(placeholderLife),
		DNSNames:    domains,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return false, err
	}
	data, err := join(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	if err != nil {
		return false, err
	}
	return true, atomicfile.Write(file, data, 0o600)
}
