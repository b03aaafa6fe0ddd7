package auth

import (
	"crypto/x509"
	"slices"
)

// The fields of a certificate that can name a user.
const (
	CertificateEmail = "email"
	CertificateName  = "common-name"
	CertificateUID   = "uid"
)

// Attributes of a certificate's subject (RFC 4519, RFC 2985).
const (
	oidUID   = "0.9.2342.19200300.100.1.1"
	oidEmail = "1.2.840.113549.1.9.1"
)

// CertificateUser returns the user name in one field of a certificate, or "" if the field is
// missing.
func CertificateUser(c *x509.Certificate, field string) string {
	attribute := func(oid string) string {
		for _, name := range slices.Backward(c.Subject.Names) { // the last is the most specific
			if value, ok := name.Value.(string); ok && name.Type.String() == oid {
				return value
			}
		}
		return ""
	}
	switch field {
	case CertificateName:
		return c.Subject.CommonName
	case CertificateUID:
		return attribute(oidUID)
	}
	if len(c.EmailAddresses) > 0 {
		return c.EmailAddresses[0]
	}
	return attribute(oidEmail) // the old place
}
