package clientconn

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// An authority signs certificates for clients.
type authority struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t *testing.T, name string) *authority {
	t.Helper()
	a := &authority{t: t}
	var err error
	if a.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		t.Fatal(err)
	}
	a.cert = a.sign(&x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}, a.key)
	return a
}

func (a *authority) sign(template *x509.Certificate, key *ecdsa.PrivateKey) *x509.Certificate {
	a.t.Helper()
	parent := a.cert
	if parent == nil {
		parent = template // self-signed
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return cert
}

// client returns a certificate for a client, valid until the given time.
func (a *authority) client(serial int64, until time.Time, usage x509.ExtKeyUsage) tls.Certificate {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	cert := a.sign(&x509.Certificate{SerialNumber: big.NewInt(serial), NotAfter: until, ExtKeyUsage: []x509.ExtKeyUsage{usage}}, key)
	return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key}
}

// revoke writes a list of revoked certificates.
func (a *authority) revoke(path string, serials ...int64) {
	a.t.Helper()
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour)}
	for _, s := range serials {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: big.NewInt(s), RevocationTime: time.Now()})
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, a.cert, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	writePEM(a.t, path, "X509 CRL", der)
}

// TestClientCertificates: clients with an invalid certificate can connect, but the certificate does
// not count.
func TestClientCertificates(t *testing.T) {
	dir := t.TempDir()
	ours, other := newAuthority(t, "ours"), newAuthority(t, "other")
	file, list := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "crl.pem")
	writePEM(t, file, "CERTIFICATE", ours.cert.Raw)
	ours.revoke(list, 5)
	c := certificates(t, "mail.example")
	if err := c.AllowClients(file, list); err != nil {
		t.Fatal(err)
	}
	later := time.Now().Add(time.Hour)
	good := ours.client(2, later, x509.ExtKeyUsageClientAuth)
	for name, client := range map[string]struct {
		certificate tls.Certificate
		want        string
	}{
		"valid":           {good, ""},
		"none":            {tls.Certificate{}, "none"},
		"other authority": {other.client(3, later, x509.ExtKeyUsageClientAuth), "x509: certificate signed by unknown authority"},
		"expired":         {ours.client(4, time.Now().Add(-time.Minute), x509.ExtKeyUsageClientAuth), "x509: certificate has expired"},
		"revoked":         {ours.client(5, later, x509.ExtKeyUsageClientAuth), "the certificate was revoked"},
		"for servers":     {ours.client(6, later, x509.ExtKeyUsageServerAuth), "x509: certificate specifies an incompatible key usage"},
	} {
		if got := connect(t, c, &tls.Config{Certificates: []tls.Certificate{client.certificate}}); !strings.HasPrefix(got, client.want) || client.want == "" && got != "" {
			t.Errorf("%s: %q, want %q", name, got, client.want)
		}
	}

	// The certificate counts in a resumed session too, until it is revoked.
	cache := &tls.Config{Certificates: []tls.Certificate{good}, ClientSessionCache: tls.NewLRUClientSessionCache(1)}
	for range 2 {
		if got := connect(t, c, cache); got != "" {
			t.Error(got)
		}
	}
	ours.revoke(list, 2)
	if err := c.Reload(); err != nil {
		t.Fatal(err)
	}
	if got := connect(t, c, cache); got != "the certificate was revoked" {
		t.Errorf("certificate revoked before Reload: got %q", got)
	}

	// A missing file changes nothing. After a fault in a file, no certificate is valid. A fault in
	// the server's own certificate does not hold back a revocation.
	for _, step := range []struct {
		name   string
		change func()
		valid  bool
	}{
		{"repaired", func() { ours.revoke(list) }, true},
		{"missing list", func() { os.Remove(list) }, true},
		{"list of another authority", func() { other.revoke(list) }, false},
		{"repaired again", func() { ours.revoke(list) }, true},
		{"revoked meanwhile", func() { ours.revoke(list, 2) }, false},
	} {
		step.change()
		c.Reload()
		if got := connect(t, c, &tls.Config{Certificates: []tls.Certificate{good}}); (got == "") != step.valid {
			t.Errorf("%s: %q", step.name, got)
		}
	}

	other.revoke(list)
	for _, files := range [][2]string{{file, list}, {file, filepath.Join(dir, "missing")}, {list, ""}, {file, file}} {
		if err := c.AllowClients(files[0], files[1]); err == nil || !strings.Contains(err.Error(), dir) {
			t.Errorf("%q: %v", files, err)
		}
	}
}

// connect connects a client. It returns "" if the client's certificate is valid, "none" if the
// client has sent none, and otherwise the error.
func connect(t *testing.T, c *Certificates, client *tls.Config) string {
	t.Helper()
	client = client.Clone()
	client.InsecureSkipVerify, client.ServerName = true, "mail.example"
	// Send the certificate also if the server does not know its authority.
	if own := client.Certificates[0]; own.PrivateKey != nil {
		client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }
	}
	client.Certificates = nil
	near, far := loopback(t)
	server := tls.Server(far, c.Config())
	done := make(chan error, 1)
	go func() {
		err := server.Handshake()
		if err == nil {
			_, err = server.Write([]byte("x"))
		}
		done <- err
	}()
	if _, err := tls.Client(near, client).Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	cert, err := c.Client(server.ConnectionState())
	switch {
	case err != nil:
		return err.Error()
	case cert == nil:
		return "none"
	}
	return ""
}
