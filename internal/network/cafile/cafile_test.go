package cafile

import (
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/starling-mail/starling/e2e/testhost"
)

// TestByteOrderMark: Notepad begins a file with the mark, which would hide its first certificate.
func TestByteOrderMark(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	file := filepath.Join(t.TempDir(), "ca.pem")
	text := "\ufeff" + string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(file); err != nil {
		t.Error(err)
	}
}

// TestSystemAuthorities: without a file there is no pool, so that those of the system count.
func TestSystemAuthorities(t *testing.T) {
	if pool, err := Load(""); pool != nil || err != nil {
		t.Errorf("Load: %v, %v", pool, err)
	}
	roots, err := Watch("")
	if err != nil || roots() != nil {
		t.Errorf("Watch: %v", err)
	}
}

func TestFileWithoutCertificate(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, []byte("a key, by mistake"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(file); err == nil || err.Error() != file+" contains no certificate" {
		t.Error(err)
	}
}

// TestUnchangedFile: a new pool would make a transport close its idle connections.
func TestUnchangedFile(t *testing.T) {
	file, _, err := testhost.SelfSigned(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	roots, err := Watch(file)
	if err != nil {
		t.Fatal(err)
	}
	if first := roots(); roots() != first {
		t.Error("the file was read again")
	}
}
