package certificates

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/base/filewatch"
	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/config"
)

// testChain returns the PEM blocks of a server's certificate, of the authority that has issued it,
// and of the authority above, and then the server's key.
func testChain(t testing.TB) (server, issuer, root, key []byte) {
	t.Helper()
	var parent *x509.Certificate
	var parentKey *ecdsa.PrivateKey
	var certs [3][]byte
	for i, name := range []string{"root", "issuer", "mail.example.org"} {
		own, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		template := &x509.Certificate{SerialNumber: big.NewInt(int64(i + 1)), Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(90 * 24 * time.Hour),
			IsCA: i < 2, BasicConstraintsValid: true}
		if parent == nil {
			parent, parentKey = template, own
		}
		der, err := x509.CreateCertificate(rand.Reader, template, parent, own.Public(), parentKey)
		if err != nil {
			t.Fatal(err)
		}
		if parent, err = x509.ParseCertificate(der); err != nil {
			t.Fatal(err)
		}
		parentKey = own
		certs[i] = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	}
	der, err := x509.MarshalPKCS8PrivateKey(parentKey)
	if err != nil {
		t.Fatal(err)
	}
	return certs[2], certs[1], certs[0], pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// TestCertificateFaults: files of certificates as people save them work, or the message names the
// cause.
func TestCertificateFaults(t *testing.T) {
	server, issuer, root, key := testChain(t)
	der, _ := pem.Decode(server)
	windows := func(text []byte) string { return strings.ReplaceAll(string(text), "\n", "\r\n") }
	utf16 := func(text []byte) string {
		return "\xff\xfe" + strings.Join(strings.Split(string(text), ""), "\x00") + "\x00"
	}
	locked := string(pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("x")}))
	oldLocked := string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}, Bytes: []byte("x")}))
	chain := string(server) + string(issuer) + string(root)
	for name, c := range map[string]struct{ cert, key, want, warning string }{
		"right":                 {cert: chain, key: string(key)},
		"CRLF":                  {cert: windows([]byte(chain)), key: windows(key)},
		"text between":          {cert: "Bag Attributes\n" + chain, key: "Bag Attributes\n" + string(key)},
		"issuer first":          {cert: string(issuer) + string(server), key: string(key), want: "wrong order: the server's own is number 2 of 2"},
		"root before issuer":    {cert: string(server) + string(root) + string(issuer), key: string(key), warning: "number 3 must follow number 1"},
		"byte-order mark":       {cert: "\ufeff" + string(server), key: string(key), want: "cert.pem begins with a byte-order mark"},
		"mark before a chain":   {cert: "\ufeff" + chain, key: string(key), want: "cert.pem begins with a byte-order mark"},
		"mark before the key":   {cert: chain, key: "\ufeff" + string(key), want: "key.pem begins with a byte-order mark"},
		"UTF-16":                {cert: utf16([]byte(chain)), key: string(key), want: "cert.pem is in UTF-16"},
		"empty":                 {cert: chain, key: "\n", want: "key.pem is empty"},
		"CR":                    {cert: strings.ReplaceAll(chain, "\n", "\r"), key: string(key), want: "old programs use (CR)"},
		"DER":                   {cert: string(der.Bytes), key: string(key), want: "openssl x509 -inform der"},
		"passphrase":            {cert: chain, key: locked, want: "the key has a passphrase"},
		"passphrase, old style": {cert: chain, key: oldLocked, want: "the key has a passphrase"},
		"another key":           {cert: string(issuer), key: string(key), want: "private key does not match"},
	} {
		dir := t.TempDir()
		pair := config.Certificate{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem")}
		write(t, pair.Cert, c.cert)
		write(t, pair.Key, c.key)
		err := Check(withPairs(pair))
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.HasPrefix(err.Error(), "tls.certificates[0]: ") || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
		if c.want != "" {
			continue
		}
		if got := chainProblem(certificatesIn([]byte(c.cert))); (got == "") != (c.warning == "") || !strings.Contains(got, c.warning) {
			t.Errorf("%s: the warning is %q, want %q", name, got, c.warning)
		}
	}
}

// FuzzCertificateFaults: no file makes the search for a cause fail.
func FuzzCertificateFaults(f *testing.F) {
	server, issuer, _, key := testChain(f)
	f.Add(append(issuer, server...), key)
	f.Add([]byte("\xef\xbb\xbf"), []byte("0"))
	f.Add([]byte("-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n"), []byte("-----BEGIN ENCRYPTED PRIVATE KEY-----\n-----END ENCRYPTED PRIVATE KEY-----\n"))
	dir := f.TempDir()
	pair := config.Certificate{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem")}
	f.Fuzz(func(t *testing.T, cert, key []byte) {
		if os.WriteFile(pair.Cert, cert, 0o600) != nil || os.WriteFile(pair.Key, key, 0o600) != nil {
			t.Skip("no disk")
		}
		Check(withPairs(pair))
		chainProblem(certificatesIn(cert))
	})
}

// TestEndlessCertificate: neither the check nor the watch for changes may read a device forever.
func TestEndlessCertificate(t *testing.T) {
	const endless = "/dev/zero"
	filewatch.Sum(endless)
	err := Check(withPairs(config.Certificate{Cert: endless, Key: endless}))
	if !errors.Is(err, textfile.ErrTooLarge) {
		t.Errorf("got %v", err)
	}
}
