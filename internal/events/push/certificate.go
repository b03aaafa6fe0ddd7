package push

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/starling-mail/starling/internal/base/filewatch"
	"github.com/starling-mail/starling/internal/base/textfile"
)

// A Certificate allows pushes to Apple Mail.
type Certificate struct {
	tls.Certificate
	Topic string

	key    []byte // the private key, encoded
	client *http.Client
	file   filewatch.Fingerprint // of its file
}

// LoadCertificate reads a PEM file with a certificate of Apple's and its key. For the other forms
// in which operators get them, the error has the command that converts the file.
func LoadCertificate(file string) (*Certificate, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	// cat joins two blocks in one line if the first file lacks its last line end.
	text := []byte(strings.ReplaceAll(textfile.Decode(content), "----------BEGIN", "-----\n-----BEGIN"))
	err = checkForm(content, text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	pair, err := tls.X509KeyPair(text, text)
	if err != nil {
		return nil, err
	}
	topic := subjectUID(pair.Leaf)
	if topic == "" {
		return nil, errors.New("this is no certificate for pushes: its subject has no UID with the topic")
	}
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		return nil, err
	}
	return &Certificate{Certificate: pair, Topic: topic, key: key}, nil
}

// checkForm returns an error with the remedy, unless a file has a certificate and an unencrypted
// key in PEM. text is the content as decoded text.
func checkForm(content, text []byte) error {
	var hasCertificate, hasKey, encrypted bool
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		hasCertificate = hasCertificate || block.Type == "CERTIFICATE"
		hasKey = hasKey || strings.HasSuffix(block.Type, "PRIVATE KEY")
		encrypted = encrypted || block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != ""
	}
	const derSequence = 0x30 // the first byte of both binary forms
	binary := !hasCertificate && len(content) > 0 && content[0] == derSequence
	switch {
	case binary && isCertificate(content):
		return errors.New("this is a binary certificate (.cer, DER); convert it and add its key: " +
			"openssl x509 -inform der -in FILE | cat - apple.key > apple.pem")
	case binary:
		return errors.New("this is a binary file, probably PKCS #12 (.p12); convert it: " +
			"openssl pkcs12 -in FILE -nodes -out apple.pem (with -legacy for an export from Keychain Access)")
	case encrypted:
		return errors.New("the key is encrypted; remove its passphrase: " +
			"(openssl x509 -in FILE; openssl pkey -in FILE) > plain.pem")
	case hasKey && !hasCertificate:
		return errors.New("the file has only a key; add Apple's certificate in PEM (keys of the type .p8 are not supported)")
	case hasCertificate && !hasKey:
		return errors.New("the file has only the certificate; append the key of its request: cat apple.key >> FILE")
	}
	return nil
}

// isCertificate reports whether der begins with an X.509 certificate, whose first member is a
// sequence. In PKCS #12 it is the version number.
func isCertificate(der []byte) bool {
	var outer struct{ First asn1.RawValue }
	_, err := asn1.Unmarshal(der, &outer)
	return err == nil && outer.First.Tag == asn1.TagSequence
}

func subjectUID(c *x509.Certificate) string {
	uid := asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 1}
	for _, name := range c.Subject.Names {
		if name.Type.Equal(uid) {
			value, _ := name.Value.(string)
			return value
		}
	}
	return ""
}

// Certificate returns the certificate in use, or nil. s may be nil.
func (s *Service) Certificate() *Certificate {
	if s == nil {
		return nil
	}
	return s.apple.Load()
}

// loadCertificate begins to use the certificate in the file, if the file has changed.
func (s *Service) loadCertificate() error {
	if s.o.AppleCertificate == "" {
		return nil
	}
	content := filewatch.Sum(s.o.AppleCertificate)
	old := s.apple.Load()
	if old != nil && content == old.file {
		return nil
	}
	c, err := LoadCertificate(s.o.AppleCertificate)
	if err != nil {
		return err
	}
	c.file = content
	c.client = s.newClient(c.Certificate)
	s.apple.Store(c)
	if old != nil {
		old.client.CloseIdleConnections()
	}
	return nil
}
