package auth

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"testing"

	"github.com/emersion/go-sasl"

	"github.com/starling-mail/starling/mailbox"
)

func TestCertificateUser(t *testing.T) {
	subject := pkix.Name{CommonName: "Ada Lovelace", Names: []pkix.AttributeTypeAndValue{
		{Type: asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 1}, Value: "ada"},
		{Type: asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}, Value: "old@example.org"},
	}}
	modern, old := &x509.Certificate{Subject: subject, EmailAddresses: []string{"ada@example.org", "al@example.org"}}, &x509.Certificate{Subject: subject}
	for _, c := range []struct {
		certificate *x509.Certificate
		field, want string
	}{
		{modern, CertificateEmail, "ada@example.org"},
		{&x509.Certificate{Subject: subject, EmailAddresses: []string{"only@example.org"}}, CertificateEmail, "only@example.org"},
		{old, CertificateEmail, "old@example.org"},
		{old, CertificateName, "Ada Lovelace"},
		{old, CertificateUID, "ada"},
		{&x509.Certificate{}, CertificateEmail, ""},
		{&x509.Certificate{}, CertificateUID, ""},
	} {
		if got := CertificateUser(c.certificate, c.field); got != c.want {
			t.Errorf("%s: %q, want %q", c.field, got, c.want)
		}
	}
}

// TestExternal: a certificate logs in only the user whom it names.
func TestExternal(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
	if _, err := s.Add(t.Context(), NewUser{Name: "bob"}); err != nil { // without a password
		t.Fatal(err)
	}
	login := func(c Credentials) error {
		_, err := s.Authenticate(t.Context(), testRemote, c)
		return err
	}
	authenticate := func(certified, identity string) error {
		t.Helper()
		server, ok := Exchange{Login: login, Certified: certified}.Server(sasl.External)
		if !ok {
			t.Fatal("EXTERNAL is unknown")
		}
		_, _, err := server.Next([]byte(identity))
		return err
	}
	for _, c := range []struct {
		certified, identity string
		want                error
	}{
		{"Bob@example.org", "", nil},
		{"bob", "bob@example.org", nil},
		{"al", "alice", nil},
		{"nobody", "", ErrCredentials},
	} {
		if err := authenticate(c.certified, c.identity); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if err := authenticate("bob", "alice"); mailbox.KindOf(err) != mailbox.NoPerm {
		t.Errorf("the certificate of bob logs in for alice: got %v, want an error of kind NoPerm", err)
	}
	if err := s.Disable(t.Context(), "bob"); err != nil {
		t.Fatal(err)
	}
	if err := authenticate("bob", ""); !errors.Is(err, ErrDisabled) {
		t.Errorf("login of a disabled user: got %v, want ErrDisabled", err)
	}
	if _, ok := NewSASLServer(sasl.External, login); ok {
		t.Error("EXTERNAL is offered without a certificate")
	}
}
