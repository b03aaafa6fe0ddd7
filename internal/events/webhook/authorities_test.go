package webhook

import (
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestRenewedAuthority: a Hook follows the file of its authorities.
func TestRenewedAuthority(t *testing.T) {
	srv := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer srv.Close()
	file := filepath.Join(t.TempDir(), "ca.pem")
	h := New(Options{URL: srv.URL, Names: NewNames(newFakeStore()), Timeout: time.Minute, Roots: x509.NewCertPool(), RootsFile: file})
	defer h.Close()
	if err := deliver(t, h, delivery(inbox, 1)); err == nil {
		t.Error("a certificate of an unknown authority was accepted")
	}
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := deliver(t, h, delivery(inbox, 1)); err != nil {
		t.Error(err)
	}
}
