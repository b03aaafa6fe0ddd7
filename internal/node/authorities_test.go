package node

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// TestRenewedAuthorities: the clients of the object store and the search engine follow their
// ca_file without a restart.
func TestRenewedAuthorities(t *testing.T) {
	var requests atomic.Int64
	srv := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	defer srv.Close()
	otherFile, _, err := testhost.SelfSigned(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	other, _ := os.ReadFile(otherFile)
	right := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw})
	file := filepath.Join(t.TempDir(), "ca.pem")
	write(t, file, string(right))

	c := load(t, fmt.Sprintf("[search]\nengine = 'opensearch'\nopensearch = { url = %q, ca_file = %q }\n", srv.URL, file))
	n, err := awaitStoreStage(t.Context(), newBase(c, zerolog.Nop()), c, nil) // a whole node would make requests of its own
	if err != nil {
		t.Fatal(err)
	}
	defer n.close(t.Context())
	ada, err := n.local.AddUser(t.Context(), mailbox.User{Name: "ada"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	inbox, err := n.local.Lookup(t.Context(), ada.Account, mailbox.Inbox)
	if err != nil {
		t.Fatal(err)
	}
	o := c.Store.S3
	o.Endpoint, o.Bucket, o.Region, o.CAFile = strings.TrimPrefix(srv.URL, "https://"), "mail", "us-east-1", file
	o.AccessKey, o.SecretKey, o.Retries = "a", "s", 3 // a TLS handshake has only five seconds
	objects, err := openS3(t.Context(), &o, t.TempDir(), zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	for name, request := range map[string]func(){
		"s3":         func() { objects.Delete(t.Context(), blob.ID{1}) },
		"opensearch": func() { n.openSearch.Maintainer(0, nil).Status(t.Context(), inbox.ID) },
	} {
		for i, content := range [][]byte{other, right} {
			write(t, file, string(content))
			requests.Store(0)
			request()
			if (requests.Load() > 0) != (i == 1) {
				t.Errorf("%s, file %d: %d requests", name, i, requests.Load())
			}
		}
	}
}
