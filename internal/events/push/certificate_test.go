package push

import (
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/phone"
)

// TestNewCertificate: requests have the certificate that is in the file now. A damaged file changes
// nothing.
func TestNewCertificate(t *testing.T) {
	p, file := phone.Start(t), filepath.Join(t.TempDir(), "apple.pem")
	s := New(Options{AppleCertificate: file, AppleURL: p.URL + "/apple", CAFile: p.CAFile})
	defer s.Close()
	for serial, topic := range []string{phone.Topic, phone.Topic, ""} {
		phone.WriteCertificate(t, file, topic, int64(serial+1), time.Now().Add(time.Hour))
		if err := s.loadCertificate(); (err != nil) != (topic == "") {
			t.Fatal(err)
		}
		if err := s.send(t.Context(), &Device{Kind: Apple, Token: deviceToken, AppleAccount: accountID}, payload{}); err != nil {
			t.Fatal(err)
		}
	}
	if got := fmt.Sprint(p.Notices(deviceToken)); got != fmt.Sprintf("[{1 %[1]s} {2 %[1]s} {2 %[1]s}]", accountID) {
		t.Error(got)
	}
}

func TestCertificateWithByteOrderMark(t *testing.T) {
	file := filepath.Join(t.TempDir(), "apple.pem")
	phone.WriteCertificate(t, file, phone.Topic, 1, time.Now().Add(time.Hour))
	text, err := os.ReadFile(file)
	if err = errors.Join(err, os.WriteFile(file, append([]byte("\ufeff"), text...), 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadCertificate(file); err != nil {
		t.Error(err)
	}
}

// TestCertificateForms: the error names the form of the file, and the remedy.
func TestCertificateForms(t *testing.T) {
	file := filepath.Join(t.TempDir(), "apple")
	phone.WriteCertificate(t, file, phone.Topic, 1, time.Now().Add(time.Hour))
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	block, key := pem.Decode(text)
	certificate := string(pem.EncodeToMemory(block))
	withCertificate := func(b *pem.Block) string { return certificate + string(pem.EncodeToMemory(b)) }
	for _, tt := range []struct{ content, want string }{
		{string(block.Bytes), "openssl x509 -inform der"},
		{string(block.Bytes) + string(key), "openssl x509 -inform der"},
		{"\x30\x05\x02\x01\x03\x30\x00", "openssl pkcs12"},
		{withCertificate(&pem.Block{Type: "ENCRYPTED PRIVATE KEY"}), "openssl pkey"},
		{withCertificate(&pem.Block{Type: "RSA PRIVATE KEY", Headers: map[string]string{"DEK-Info": "AES-128-CBC,00"}}), "openssl pkey"},
		{certificate, "append the key"},
		{string(key), ".p8"},
		{"", "PEM"},
	} {
		if err := os.WriteFile(file, []byte(tt.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := LoadCertificate(file); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%.30q: %v, want %s", tt.content, err, tt.want)
		}
	}

	joinedInOneLine := strings.TrimSpace(certificate) + string(key)
	if err := os.WriteFile(file, []byte(joinedInOneLine), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadCertificate(file); err != nil {
		t.Error(err)
	}
}
