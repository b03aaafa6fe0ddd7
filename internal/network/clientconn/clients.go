package clientconn

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/textfile"
)

// clientAuthorities verify the certificates of clients.
type clientAuthorities struct {
	pool    *x509.CertPool
	revoked []*x509.RevocationList
}

// AllowClients requests certificates from clients. Both parameters are names of PEM files. Valid
// certificates come from one of the authorities in the first file, and are in none of the
// revocation lists in the second. If revoked is empty, there are no such lists. Reload reads both
// files again. While one of them is unreadable, the previous authorities and lists stay. While one
// has a fault, no certificate is valid. Call AllowClients before Config is used.
func (c *Certificates) AllowClients(authorities, revoked string) error {
	c.clientFiles = [2]string{authorities, revoked}
	return c.Reload()
}

// reloadClients applies the files of AllowClients.
func (c *Certificates) reloadClients() error {
	clients, err := c.loadClients()
	_, unreadable := errors.AsType[*fs.PathError](err)
	switch {
	case unreadable:
	case err != nil: // the change may have been meant to revoke a certificate
		c.clients.Store(&clientAuthorities{pool: x509.NewCertPool()})
	default:
		c.clients.Store(clients)
	}
	return err
}

// loadClients reads the files of AllowClients.
func (c *Certificates) loadClients() (*clientAuthorities, error) {
	authorities, revoked := c.clientFiles[0], c.clientFiles[1]
	if authorities == "" {
		return nil, nil
	}
	a := &clientAuthorities{pool: x509.NewCertPool()}
	var list []*x509.Certificate
	err := readPEM(authorities, "CERTIFICATE", func(der []byte) error {
		cert, err := x509.ParseCertificate(der)
		if err == nil {
			a.pool.AddCert(cert)
			list = append(list, cert)
		}
		return err
	})
	if err != nil || revoked == "" {
		return a, err
	}
	return a, readPEM(revoked, "X509 CRL", func(der []byte) error {
		r, err := x509.ParseRevocationList(der)
		if err != nil {
			return fmt.Errorf("%w (the list must have version 2; openssl ca writes it if crlnumber is set)", err)
		}
		if !slices.ContainsFunc(list, func(ca *x509.Certificate) bool { return r.CheckSignatureFrom(ca) == nil }) {
			return fmt.Errorf("the revocation list of %s is not signed by an authority in %s", r.Issuer, authorities)
		}
		a.revoked = append(a.revoked, r)
		return nil
	})
}

// readPEM calls the function add for each block of one type in a file. There must be at least one.
func readPEM(file, kind string, add func(der []byte) error) error {
	text, err := textfile.Read(file)
	if err != nil {
		return err
	}
	found := 0
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != kind {
			continue
		}
		if err := add(block.Bytes); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		found++
	}
	if found == 0 {
		return fmt.Errorf("%s has no PEM block %q", file, kind)
	}
	// Package pem skips damaged blocks without a word.
	if found < strings.Count(text, "-----BEGIN "+kind+"-----") {
		return fmt.Errorf("%s has an incomplete or damaged PEM block %q", file, kind)
	}
	return nil
}

// Client returns the certificate of a client, or nil if it has sent none. The error tells why the
// certificate is not valid. A client without a valid certificate can still use the connection, and
// log in with a password.
func (c *Certificates) Client(state tls.ConnectionState) (*x509.Certificate, error) {
	authorities := c.clients.Load()
	if authorities == nil || len(state.PeerCertificates) == 0 {
		return nil, nil
	}
	cert := state.PeerCertificates[0]
	options := x509.VerifyOptions{
		Roots:         authorities.pool,
		Intermediates: x509.NewCertPool(),
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, other := range state.PeerCertificates[1:] {
		options.Intermediates.AddCert(other)
	}
	if _, err := cert.Verify(options); err != nil {
		return nil, err
	}
	namesCert := func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(cert.SerialNumber) == 0 }
	for _, list := range authorities.revoked {
		sameIssuer := string(list.RawIssuer) == string(cert.RawIssuer)
		if sameIssuer && slices.ContainsFunc(list.RevokedCertificateEntries, namesCert) {
			return nil, errors.New("the certificate was revoked")
		}
	}
	return cert, nil
}
