package cafile

import (
	"bytes"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/network/httpclient"
)

// TestRenewal: a renewed file counts without a restart, also an emptied one. A missing file
// changes nothing.
func TestRenewal(t *testing.T) {
	srv := httptest.NewTLSServer(http.NotFoundHandler())
	defer srv.Close()
	file, _, err := testhost.SelfSigned(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	roots, err := Watch(file)
	if err != nil {
		t.Fatal(err)
	}
	client := httpclient.New(httpclient.Options{RenewedRoots: roots})
	if _, err := client.Head(srv.URL); err == nil {
		t.Error("a certificate of another authority was accepted")
	}
	right := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw})
	for _, content := range [][]byte{right, []byte("# removed"), right} {
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := client.Head(srv.URL); (err == nil) != bytes.Equal(content, right) {
			t.Errorf("with %.10q: %v", content, err)
		}
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Head(srv.URL); err != nil {
		t.Errorf("without the file: %v", err)
	}
}
