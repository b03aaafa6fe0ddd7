package push

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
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
		if err := s.send(t.Context(), &Device{Kind: Apple, Token: deviceToken, AppleAccount: accountID}, "", "", ""); err != nil {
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
